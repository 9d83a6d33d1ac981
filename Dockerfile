# Builds images of lsnode, the demo application, and the S3 server that the demo archives to. Each
# contains one static binary and runs as an unprivileged user.
#
#   docker build --target lsnode --build-arg VERSION=v1.2.3 -t lsnode .
#
# BUILDER needs Go 1.27, a C compiler and a shell. BASE can be any image, including scratch.
ARG BUILDER=golang:1.27-bookworm
ARG BASE=scratch

FROM ${BUILDER} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=
RUN GOFLAGS=-buildvcs=false ./deploy/build-static.sh /out
RUN mkdir -p /out/empty /out/etc && cp /etc/ssl/certs/ca-certificates.crt /out/etc/
RUN install -d -m 0777 /out/root/var/lib/lsnode /out/root/run/lsnode /out/root/srv/app && install -d -m 1777 /out/root/tmp
RUN doc=/out/root/usr/share/doc/lsnode && mkdir -p $doc && cp LICENSE $doc/ && ./deploy/licenses.sh >$doc/LICENSES

# Docker resets an empty volume to the owner and mode of the directory where it is mounted. These
# directories are writable by every user, so that --user can name the application's user.
FROM ${BASE} AS lsnode
COPY --from=build /out/etc/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/root/ /
COPY --from=build /out/lsnode /usr/local/bin/lsnode
USER 65532:65532
ENV LSNODE_DATA_DIR=/var/lib/lsnode
EXPOSE 7400/tcp 7400/udp 7480/tcp
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s --retries=3 CMD ["/usr/local/bin/lsnode", "health"]
ENTRYPOINT ["/usr/local/bin/lsnode"]
CMD ["--help"]

FROM ${BASE} AS demo-app
COPY --from=build --chown=65532:65532 /out/empty /srv/app
COPY --from=build --chown=65532:65532 /out/empty /tmp
COPY --from=build /out/demo-app /usr/local/bin/demo-app
USER 65532:65532
EXPOSE 8080/tcp
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s --retries=3 CMD ["/usr/local/bin/demo-app", "-check", "http://127.0.0.1:8080/healthz"]
ENTRYPOINT ["/usr/local/bin/demo-app"]

FROM ${BUILDER} AS build-s3
WORKDIR /src/tools/versitygw
COPY tools/versitygw/go.mod tools/versitygw/go.sum ./
RUN CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o /out/versitygw github.com/versity/versitygw/cmd/versitygw
RUN mkdir -p /out/data/objects/archive /out/data/metadata

# /data/objects/archive is the bucket "archive".
FROM ${BASE} AS s3
COPY --from=build-s3 --chown=65532:65532 /out/data /data
COPY --from=build-s3 /out/versitygw /usr/local/bin/versitygw
USER 65532:65532
EXPOSE 7070/tcp
ENTRYPOINT ["/usr/local/bin/versitygw"]
CMD ["--port", ":7070", "--health", "/health", "posix", "--sidecar", "/data/metadata", "/data/objects"]

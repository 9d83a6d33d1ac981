# Builds the release image from the binary that tools/release produced:
#
#   docker buildx build --platform linux/amd64,linux/arm64 -f deploy/release.Dockerfile -t lsnode dist/image
#
# The result is equivalent to the image that the top-level Dockerfile builds from source.
ARG BASE=scratch
FROM ${BASE}
ARG TARGETARCH
COPY ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY root/ /
COPY texts/LICENSE texts/LICENSES /usr/share/doc/lsnode/
COPY ${TARGETARCH}/lsnode /usr/local/bin/lsnode
USER 65532:65532
ENV LSNODE_DATA_DIR=/var/lib/lsnode
EXPOSE 7400/tcp 7400/udp 7480/tcp
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=6s --start-period=60s --retries=3 CMD ["/usr/local/bin/lsnode", "health"]
ENTRYPOINT ["/usr/local/bin/lsnode"]
CMD ["--help"]

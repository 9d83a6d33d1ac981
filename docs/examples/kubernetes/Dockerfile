# Builds the application's image, in which lsnode runs the application; see docs/kubernetes.md.
ARG LSNODE=lsnode
ARG BASE=python:3.13-slim

FROM ${LSNODE} AS lsnode

FROM ${BASE}
COPY --from=lsnode /usr/local/bin/lsnode /usr/local/bin/lsnode
# Root certificates for the store, which some base images lack.
COPY --from=lsnode /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/lsnode-roots.crt
WORKDIR /app
COPY app.py ./
COPY migrations migrations
# "lsnode once" runs the migrations once for each value of RELEASE.
ARG RELEASE
ENV RELEASE=${RELEASE}
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/lsnode"]

# Has the user, directories and entry point of the image that Rails 8 generates.
ARG BASE
FROM ${BASE}
COPY local /usr/local
COPY --chown=1000:1000 app /rails
WORKDIR /rails
USER 1000:1000
ENTRYPOINT ["/rails/bin/docker-entrypoint"]
CMD ["./bin/rails", "server"]

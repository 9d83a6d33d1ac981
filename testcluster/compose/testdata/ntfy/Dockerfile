# Four common kinds of image, around ntfy. The context also holds Debian's unpacked packages, in "debian".
# No image has root certificates or curl.
FROM scratch AS ntfy
COPY debian/usr/lib /lib
COPY debian/usr/lib6[4] /lib64
COPY debian/usr/bin/ntfy /usr/bin/
COPY server.yml /etc/ntfy/
HEALTHCHECK --interval=5s CMD ["ntfy", "subscribe", "--poll", "http://127.0.0.1:8080/notes"]

FROM ntfy AS shell
COPY debian/usr/bin/busybox debian/usr/bin/dash debian/usr/bin/tini debian/usr/sbin/gosu /bin/
COPY start.sh entrypoint.sh /
RUN ["dash", "-c", "busybox ln -s dash /bin/sh && busybox --install -s /bin && install -d -o 1000 -g 1000 /data"]

FROM shell AS root
# Like the images of nginx and php-fpm. Go programs crash at this signal.
STOPSIGNAL SIGQUIT
CMD ["/start.sh"]

FROM shell AS tini
USER 1000:1000
ENTRYPOINT ["tini", "--"]
CMD ["ntfy", "serve"]

FROM shell AS puid
ENV PUID=1000
ENTRYPOINT ["/entrypoint.sh"]
CMD ["ntfy", "serve"]

FROM ntfy AS noshell
USER 1000:1000
ENTRYPOINT ["ntfy"]
CMD ["serve"]

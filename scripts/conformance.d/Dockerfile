# Stand-ins for the images of Kubernetes' end-to-end tests, with what the tests use of each.

FROM scratch AS busybox
COPY busybox isobox /bin/
# Debian's BusyBox shell drops variables with a dash in their names, and the original image's does not.
RUN ["/bin/isobox", "sh", "-ec", "cd /bin; for name in $(./busybox --list); do [ -e $name ] || ./busybox ln -s busybox $name; done; ln -sf isobox sh"]
RUN mkdir -p /etc /home /root /usr /var/run /var/www && mkdir -m 1777 /tmp /var/tmp && ln -s ../bin /usr/bin && \
    printf '%s\n' root:x:0:0:root:/root:/bin/sh nobody:x:65534:65534:nobody:/home:/bin/false >/etc/passwd && \
    printf '%s\n' root:x:0: wheel:x:10:root nobody:x:65534: >/etc/group
CMD ["sh"]

FROM busybox AS pause
RUN printf '#!/bin/sh\ntrap "exit 0" TERM INT\nsleep 99999999 & wait\n' >/pause && chmod 755 /pause
USER 65535:65535
ENTRYPOINT ["/pause"]
CMD []

FROM busybox AS nonewprivs
COPY nonewprivs /usr/local/bin/nnp
RUN chmod +s /usr/local/bin/nnp
CMD ["/usr/local/bin/nnp"]

FROM busybox AS regression-issue-74839
COPY regression-issue-74839 /
CMD ["/regression-issue-74839"]

FROM busybox AS sample-apiserver
COPY sample-apiserver /
ENTRYPOINT ["/sample-apiserver"]
CMD []

FROM scratch AS debian
ADD debian.tar /
RUN for name in $(busybox --list); do which $name >/dev/null || ln -s /bin/busybox /bin/$name; done
CMD ["bash"]

FROM debian AS nonroot
USER 1234

FROM debian AS nginx
STOPSIGNAL SIGTERM
RUN sed -i 's|/var/www/html|/usr/share/nginx/html|' /etc/nginx/sites-available/default && \
    sed -i 's/^worker_processes .*/worker_processes 1;/' /etc/nginx/nginx.conf
CMD ["nginx", "-g", "daemon off;"]

FROM debian AS etcd
COPY etcd /usr/local/bin/

FROM debian AS agnhost
COPY agnhost isobox localhost.crt localhost.key /
# The original is Alpine. Its shell is not dash, and unlike Debian's, its BusyBox has `wget -T`.
RUN mkdir /uploads && chmod 644 /localhost.* && ln -s agnhost /agnhost-2 && \
    echo user-defined-in-image:x:1000:1000::/:/bin/sh >>/etc/passwd && \
    printf '%s\n' user-defined-in-image:x:1000: group-defined-in-image:x:50000:user-defined-in-image >>/etc/group && \
    ln -sf /isobox /bin/sh && ln -sf /isobox /bin/wget
ENTRYPOINT ["/agnhost"]
CMD ["pause"]

FROM agnhost AS nautilus
RUN echo '{"image": "nautilus.jpg"}' >/data.json
CMD ["test-webserver"]

FROM nautilus AS kitten
RUN echo '{"image": "kitten.jpg"}' >/data.json
# The test of image volumes recognises this image by the original's distribution.
RUN rm /etc/os-release && echo 'NAME="Stand-in for Alpine Linux"' >/etc/os-release

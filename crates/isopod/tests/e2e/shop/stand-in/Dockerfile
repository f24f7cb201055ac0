# The shop's images with BusyBox in place of its programs, for servers whose processors are emulated.
FROM scratch AS servers
COPY busybox programs.sh /bin/
RUN ["/bin/busybox", "sh", "/bin/programs.sh"]

FROM servers AS app
COPY app/shop/settings.py /
USER shop

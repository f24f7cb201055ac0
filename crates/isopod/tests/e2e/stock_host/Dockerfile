FROM base
COPY serve /serve
RUN chmod 755 /serve
CMD ["/serve"]

FROM guestbook-base
ENV PGDATA=/data/postgres
COPY --chmod=755 start /usr/local/bin/
USER postgres
EXPOSE 5432
STOPSIGNAL SIGINT
CMD ["start"]

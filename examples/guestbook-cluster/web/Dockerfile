FROM guestbook-base
COPY app.py /srv/
USER nobody
EXPOSE 8000
CMD ["python3", "-u", "/srv/app.py"]

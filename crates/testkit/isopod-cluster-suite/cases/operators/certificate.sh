#!/bin/sh
# Writes tls.crt and tls.key for a webhook on loopback. The certificate is its own CA.
exec openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=webhook \
    -addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt

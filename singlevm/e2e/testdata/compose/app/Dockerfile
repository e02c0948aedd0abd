FROM ciao-postgresql:local
COPY notes /srv/cgi-bin/notes
RUN chmod +x /srv/cgi-bin/notes
ENTRYPOINT ["httpd", "-f", "-p", "8000", "-h", "/srv"]

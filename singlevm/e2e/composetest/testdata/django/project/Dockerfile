FROM python
ARG RELEASE
ENV RELEASE=$RELEASE DJANGO_SETTINGS_MODULE=notes.settings
WORKDIR /app
CMD ["gunicorn", "--bind", ":8000", "django.core.wsgi:get_wsgi_application()"]

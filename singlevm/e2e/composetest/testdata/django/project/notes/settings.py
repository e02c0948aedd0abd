from pathlib import Path

dotenv = Path(".env").read_text() if Path(".env").exists() else ""
GREETING = dict(line.split("=", 1) for line in dotenv.splitlines()).get("GREETING", "none")

SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["notes"]
ROOT_URLCONF = "notes.urls"
TIME_ZONE = "UTC"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db",
        "USER": "postgres",
        "NAME": "postgres",
    }
}

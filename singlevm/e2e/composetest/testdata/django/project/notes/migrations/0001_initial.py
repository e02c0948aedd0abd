from django.db import migrations, models


def key() -> models.AutoField:
    return models.AutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel("Run", [("id", key())]),
        migrations.CreateModel("Note", [("id", key()), ("text", models.TextField())]),
    ]

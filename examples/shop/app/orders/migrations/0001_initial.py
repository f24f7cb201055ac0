"""Creates the table of orders."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel("Order", [("number", models.BigIntegerField(primary_key=True))]),
    )

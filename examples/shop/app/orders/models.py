"""The table of orders."""

from django.db import models


class Order(models.Model):
    """An order under the number that its client has chosen."""

    number = models.BigIntegerField(primary_key=True)

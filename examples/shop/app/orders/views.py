"""The shop's pages."""

from django.conf import settings
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.http import require_http_methods

from orders import storage
from orders.models import Order


def index(_request: HttpRequest) -> JsonResponse:
    """Names the release. It reads the database, so it serves as the health check too."""
    count = Order.objects.count()
    return JsonResponse({"title": settings.TITLE, "release": settings.RELEASE, "orders": count})


def orders(_request: HttpRequest) -> JsonResponse:
    """Lists the numbers of all orders."""
    return JsonResponse(list(Order.objects.values_list("number", flat=True)), safe=False)


@require_http_methods(["PUT"])
def place_order(request: HttpRequest, number: int) -> JsonResponse:
    """Stores the body as a file and the number as a row, and asks the worker for a receipt."""
    storage.save(f"{number}.txt", request.body)
    Order.objects.get_or_create(number=number)
    storage.redis.rpush(storage.QUEUE, number)
    return JsonResponse({"release": settings.RELEASE}, status=201)


urlpatterns = [path("", index), path("orders", orders), path("orders/<int:number>", place_order)]

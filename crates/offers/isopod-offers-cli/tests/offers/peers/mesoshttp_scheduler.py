"""Runs three command tasks with mesoshttp."""

from mesoshttp.client import MesosClient

waiting, results = ["a", "b", "c"], {}
client = MesosClient(mesos_urls=["http://127.0.0.1:5050"], frameworkName="mesoshttp")


def on_offers(offers):
    for offer in offers:
        if not waiting:
            offer.decline()
            continue
        resources = [{"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in (("cpus", 0.1), ("mem", 32))]
        fields = {"agent_id": offer.get_offer()["agent_id"], "resources": resources, "command": {"value": "true"}}
        offer.accept([{"name": name, "task_id": {"value": name}, **fields} for name in waiting])
        waiting.clear()


def on_update(update):
    status = update["status"]
    print(status["task_id"]["value"], status["state"], flush=True)
    if status["state"] not in ("TASK_STARTING", "TASK_RUNNING"):
        results[status["task_id"]["value"]] = status["state"]
    client.stop = len(results) == 3


client.on(MesosClient.OFFERS, on_offers)
client.on(MesosClient.UPDATE, on_update)
client.register()
assert results == dict.fromkeys("abc", "TASK_FINISHED"), results

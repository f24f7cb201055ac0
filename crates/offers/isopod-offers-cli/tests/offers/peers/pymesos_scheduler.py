"""Runs command tasks and tasks of a custom executor with pymesos, and reads the operator API."""

from pymesos import MesosOperatorMasterDriver, MesosSchedulerDriver, Scheduler, decode_data, encode_data

FILES = "http://192.0.2.1:8000"


def scalars(**amounts):
    return [{"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in amounts.items()]


EXECUTOR = {
    "executor_id": {"value": "upper"},
    "resources": scalars(cpus=0.1, mem=128),
    "command": {
        "value": "PYTHONPATH=python /usr/bin/python3 pymesos_executor.py",
        "uris": [{"value": f"{FILES}/python.tar.gz"}, {"value": f"{FILES}/pymesos_executor.py"}],
    },
}


class Example(Scheduler):
    def __init__(self):
        self.waiting = [f"{kind}-{index}" for kind in ("command", "custom") for index in range(3)]
        self.results, self.messages = {}, []

    def resourceOffers(self, driver, offers):
        for offer in offers:
            cpus = sum(it.scalar.value for it in offer.resources if it.name == "cpus")
            if not self.waiting or cpus < 0.5:
                driver.declineOffer(offer.id, {"refuse_seconds": 1})
                continue
            name = self.waiting.pop()
            task = {"name": name, "task_id": {"value": name}, "agent_id": offer.agent_id, "resources": scalars(cpus=0.1, mem=32)}
            if name.startswith("custom"):
                task.update(executor=EXECUTOR, data=encode_data(name.encode()))
            else:
                task.update(command={"value": "true"})
            driver.launchTasks(offer.id, [task], {"refuse_seconds": 0})

    def frameworkMessage(self, driver, executor_id, agent_id, message):
        self.messages.append(decode_data(message))

    def statusUpdate(self, driver, update):
        print(update.task_id.value, update.state, update.message or "", flush=True)
        if update.state not in ("TASK_STARTING", "TASK_RUNNING"):
            self.results[update.task_id.value] = (update.state, decode_data(update.data or ""))
        if len(self.results) == 6:
            driver.stop()


scheduler = Example()
MesosSchedulerDriver(scheduler, {"user": "root", "name": "pymesos"}, "127.0.0.1:5050", use_addict=True).run()
for index in range(3):
    assert scheduler.results[f"command-{index}"] == ("TASK_FINISHED", b""), scheduler.results
    assert scheduler.results[f"custom-{index}"] == ("TASK_FINISHED", f"CUSTOM-{index}".encode()), scheduler.results
assert scheduler.messages == [b"registered"], scheduler.messages
operator = MesosOperatorMasterDriver("127.0.0.1:5050")
operator.updateWeights([{"role": "web", "weight": 2.0}])
assert operator.getWeights()["get_weights"]["weight_infos"] == [{"role": "web", "weight": 2.0}]
assert len(operator.getState()["get_state"]["get_tasks"]["completed_tasks"]) >= 6

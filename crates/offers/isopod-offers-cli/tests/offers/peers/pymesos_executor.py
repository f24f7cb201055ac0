"""A pymesos executor that answers each task with its data in upper case."""

from pymesos import Executor, MesosExecutorDriver, decode_data, encode_data


class Upper(Executor):
    def registered(self, driver, executor, framework, agent):
        driver.sendFrameworkMessage(encode_data(b"registered"))

    def launchTask(self, driver, task):
        driver.sendStatusUpdate({"task_id": task.task_id, "state": "TASK_RUNNING"})
        result = encode_data(decode_data(task.data).upper())
        driver.sendStatusUpdate({"task_id": task.task_id, "state": "TASK_FINISHED", "data": result})


MesosExecutorDriver(Upper(), use_addict=True).run()

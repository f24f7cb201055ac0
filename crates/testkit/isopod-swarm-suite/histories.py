"""Runs the same seeded service histories on two engines, and compares them after each step.

    histories.py FIRST_SEED COUNT OURS.sock THEIRS.sock

A history creates a service, and then scales it, updates it to a healthy or a broken release, or
rolls it back. The histories of a batch run at once, and share one drain of the only node. Only
settled states are compared: the update state, the spec's release, and the task counts.

The generator avoids the settings with which swarmkit races against itself. See `create`. It also
avoids the differences that the DESIGN.md of isopod-swarm lists for a service whose release is broken. See
`is_known_to_differ` and `drain`.

One race cannot be avoided. See `has_raced`. A history in which dockerd hits it is run again.
If it does so in every run, the history cannot be compared, and the next unused seed takes its place.
"""

import collections
import http.client
import json
import random
import socket
import sys
import time

BATCH = 20
STEPS = 4
DRAIN_AFTER_STEP = 3
SECOND = 10**9
HOUR = 3600 * SECOND
# Engines agree once they have shown the same settled state in this many polls in a row.
AGREEING_POLLS = 3
# They differ after this many polls with different settled states, or if one never settles.
DIFFERING_POLLS = 30
MAX_POLLS = 400
MAX_RUNS = 4

State = collections.namedtuple("State", "update release running waiting is_settled")


class Engine:
    def __init__(self, path):
        self.path = path

    def call(self, method, route, body=None):
        """Returns the status and the decoded answer."""
        connection = http.client.HTTPConnection("docker")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(300)
        connection.sock.connect(self.path)
        text = None if body is None else json.dumps(body)
        connection.request(method, "/v1.44" + route, text, {"Content-Type": "application/json"})
        response = connection.getresponse()
        answer = json.loads(response.read() or "null")
        connection.close()
        return response.status, answer

    def require(self, method, route, body=None):
        status, answer = self.call(method, route, body)
        assert status < 300, f"{method} {route} on {self.path}: {status} {answer}"
        return answer

    def update(self, route, edit, query=""):
        """Edits an object's spec. Returns whether the engine accepted it."""
        for _ in range(20):
            current = self.require("GET", route)
            edit(current["Spec"])
            target = f"{route}/update?version={current['Version']['Index']}{query}"
            status, answer = self.call("POST", target, current["Spec"])
            if "out of sequence" not in str(answer):
                break
        return status < 300

    def set_availability(self, availability):
        (node,) = self.require("GET", "/nodes")
        assert self.update(f"/nodes/{node['ID']}", lambda it: it.update(Availability=availability))

    def states(self, is_drained):
        tasks = collections.defaultdict(list)
        services = self.require("GET", "/services")
        for task in self.require("GET", "/tasks"):
            tasks[task["ServiceID"]].append(task)
        return {it["Spec"]["Name"]: state(it, tasks[it["ID"]], is_drained) for it in services}


def release_of(template):
    return template["ContainerSpec"]["Env"][0].partition("=")[2]


def state(service, tasks, is_drained):
    update = service.get("UpdateStatus", {}).get("State")
    release = release_of(service["Spec"]["TaskTemplate"])
    live = [task for task in tasks if task["DesiredState"] in ("ready", "running")]
    running = [task for task in live if task["Status"]["State"] == "running"]

    def is_in_transit(task):
        actual = task["Status"]["State"]
        if task["DesiredState"] == "running":
            return actual != ("pending" if is_drained else "running")
        return task["DesiredState"] != "ready" and actual in ("starting", "running")

    # Without a status, an update that is due has not begun.
    is_due = update is None and any(release_of(task["Spec"]) != release for task in live)
    is_busy = is_due or update in ("updating", "rollback_started")
    is_scaled = len({task["Slot"] for task in live}) == service["Spec"]["Mode"]["Replicated"]["Replicas"]
    return State(
        update,
        release,
        running=sorted(release_of(task["Spec"]) for task in running),
        waiting=len(live) - len(running),
        is_settled=is_scaled and not is_busy and not any(map(is_in_transit, tasks)),
    )


def has_raced(theirs):
    """Returns whether dockerd's automatic rollback overtook the restart of the task that caused it.

    swarmkit handles that failure in two goroutines. If the restart comes second, it creates a task
    of the restored spec, which the rollback leaves to wait for the restart delay, here an hour.
    With several tasks updated at once, that can happen to each.
    """
    is_restored = theirs.update == "rollback_completed" and theirs.release.startswith("good")
    return is_restored and theirs.is_settled and theirs.waiting > 0


def template(release):
    """A healthy release is checked once, and a broken one restarts after an hour, so both are cheap."""
    if release.startswith("good"):
        check = {"Test": ["CMD", "true"], "Interval": HOUR, "StartPeriod": HOUR, "StartInterval": SECOND}
    else:
        check = {"Test": ["CMD", "false"], "Interval": SECOND, "Retries": 2}
    container = {"Image": "bb:1", "Env": [f"RELEASE={release}"], "Healthcheck": check}
    container["Args"] = ["sh", "-c", "trap 'exit 1' TERM; sleep 99999 & wait"]
    return {"ContainerSpec": container, "RestartPolicy": {"Condition": "any", "Delay": HOUR}}


class History:
    def __init__(self, seed):
        self.seed = seed
        self.name = f"history-{seed}"
        self.route = f"/services/{self.name}"
        self.random = random.Random(seed)
        self.log = []
        self.is_paused = False
        self.has_waiting = False
        self.starts_first = False
        self.is_void = False

    def create(self, engines):
        choose = self.random.choice
        order = choose(["stop-first", "stop-first", "start-first"])
        self.starts_first = order == "start-first"
        # If a start-first update goes on after a failure, swarmkit may or may not keep the old task.
        may_go_on = order == "stop-first"
        parallelism = choose([1, 1, 2, 0])
        config = {
            "Order": order,
            "Parallelism": parallelism,
            "FailureAction": choose(["pause", "rollback"] + ["continue"] * may_go_on),
            # With several workers, the slots that are reached depend on which task fails first.
            "MaxFailureRatio": choose([0, 0.5]) if may_go_on and parallelism == 1 else 0,
            # Without a delay, swarmkit's worker may take the next slot before a failure is counted.
            "Delay": SECOND,
            "Monitor": 2 * SECOND,
        }
        replicas = self.random.randint(1, 3)
        spec = {
            "Name": self.name,
            "TaskTemplate": template("good0"),
            "Mode": {"Replicated": {"Replicas": replicas}},
            "UpdateConfig": config,
            "RollbackConfig": {**config, "FailureAction": "pause"},
        }
        self.log.append(f"create {replicas} {config}")
        for engine in engines:
            engine.require("POST", "/services/create", spec)

    def step(self, engines, number, kind=None):
        """Takes a step, by default a random one. Returns whether both engines accept or refuse it."""
        kind = kind or self.random.choice(["scale", "good", "bad", "bad", "rollback"])
        replicas = self.random.randint(0, 3)
        if self.is_known_to_differ(kind, replicas):
            kind = "good"

        def edit(spec):
            if kind == "scale":
                spec["Mode"]["Replicated"]["Replicas"] = replicas
            elif kind != "rollback":
                spec["TaskTemplate"] = template(f"{kind}{number}")

        query = "&rollback=previous" if kind == "rollback" else ""
        accepted = [engine.update(self.route, edit, query) for engine in engines]
        self.log.append(f"scale {replicas}" if kind == "scale" else kind)
        return accepted[0] == accepted[1]

    def is_known_to_differ(self, kind, replicas):
        """Returns whether a step has another outcome in Docker, since a broken release is waiting."""
        if kind == "bad":
            return self.is_paused or self.starts_first and self.has_waiting
        # Docker then stops the healthy tasks that have a broken one beside them.
        return kind == "scale" and replicas > 0 and self.is_paused and self.starts_first

    def report(self, difference):
        print(f"{self.name} differs:", *self.log, difference, sep="\n    ", flush=True)


def compare(engines, histories, is_drained=False):
    """Waits until the histories have settled. Reports those that differ, and returns the others."""
    pending, agreed = list(histories), []
    last, polls = {}, collections.Counter()
    for poll in range(1, MAX_POLLS + 1):
        if not pending:
            break
        time.sleep(1)
        states = [engine.states(is_drained) for engine in engines]
        for history in list(pending):
            ours, theirs = pair = [each[history.name] for each in states]
            polls[history] = polls[history] + 1 if last.get(history) == pair else 1
            last[history] = pair
            is_steady = ours.is_settled and theirs.is_settled and polls[history] >= AGREEING_POLLS
            if is_steady and history.log[-1] == "bad" and has_raced(theirs):
                print(f"{history.name}: dockerd raced against itself", flush=True)
                history.is_void = True
                pending.remove(history)
            elif is_steady and ours == theirs:
                history.log[-1] += f" -> {ours.update} {ours.running}"
                history.is_paused = ours.update in ("paused", "rollback_paused")
                history.has_waiting = ours.waiting > 0
                agreed.append(history)
                pending.remove(history)
            elif is_steady and polls[history] >= DIFFERING_POLLS or poll == MAX_POLLS:
                history.report(f"ours:   {ours}\n    theirs: {theirs}")
                pending.remove(history)
    return agreed


def drain(engines, histories):
    """Drains the node and activates it again. Returns the histories that agree."""
    for history in histories:
        if history.is_paused:
            history.step(engines, "-repair", "good")
    agreed = compare(engines, histories)

    for availability in ["drain", "active"]:
        for engine in engines:
            engine.set_availability(availability)
        for history in agreed:
            history.log.append(availability)
        agreed = compare(engines, agreed, availability == "drain")
    return agreed


def run_batch(engines, seeds):
    """Returns the number of histories that agree, and the seeds of those to run again."""
    histories = [History(seed) for seed in seeds]
    for history in histories:
        history.create(engines)
    agreed = compare(engines, histories)

    for number in range(1, STEPS + 1):
        for history in list(agreed):
            if not history.step(engines, number):
                history.report("only one engine accepts this")
                agreed.remove(history)
        agreed = compare(engines, agreed)
        print(f"step {number}: {len(agreed)} agree", flush=True)

        if number == DRAIN_AFTER_STEP:
            agreed = drain(engines, agreed)

    for engine in engines:
        for history in histories:
            engine.require("DELETE", history.route)
    return len(agreed), [history.seed for history in histories if history.is_void]


def main():
    first, count = map(int, sys.argv[1:3])
    engines = [Engine(path) for path in sys.argv[3:5]]
    queue = list(range(first, first + count))
    agreed, repeats = 0, collections.Counter()
    replaced = []
    while queue:
        more, void = run_batch(engines, queue[:BATCH])
        agreed += more
        repeats.update(void)
        queue = [seed for seed in void if repeats[seed] < MAX_RUNS] + queue[BATCH:]
        for seed in void:
            if repeats[seed] == MAX_RUNS:
                queue.append(first + count + len(replaced))
                replaced.append(seed)
        print(f"{agreed} agree, {len(queue)} to go", flush=True)

    print(f"{agreed} of {count} histories from seed {first} agree; {len(repeats)} were run again")
    print(f"replaced, since dockerd raced in each of {MAX_RUNS} runs: {replaced or 'none'}")
    sys.exit(agreed != count)


main()

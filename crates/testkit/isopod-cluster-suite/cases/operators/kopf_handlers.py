"""Admission handlers in the manner of kopf's example. kopf registers the webhooks itself."""

import kopf


@kopf.on.startup()
def configure(settings: kopf.OperatorSettings, **_):
    settings.admission.server = kopf.WebhookServer(
        addr="127.0.0.1", port=9443, certfile="tls.crt", pkeyfile="tls.key", cafile="tls.crt"
    )
    settings.admission.managed = "auto.kopf.dev"


@kopf.on.mutate("notes.test.example", operations=["CREATE"])
def sign(patch, userinfo, dryrun, **_):
    patch.spec["author"] = "nobody" if dryrun else userinfo["username"]


@kopf.on.validate("notes.test.example")
def check(spec, old, operation, warnings, **_):
    if spec.get("text") == "wrong":
        raise kopf.AdmissionError("The text is wrong.", code=499)
    if operation == "UPDATE" and old["spec"]["text"] != spec["text"]:
        warnings.append(f"The text was {old['spec']['text']}.")


@kopf.on.create("notes.test.example")
def created(spec, **_):
    return {"length": len(spec["text"])}

"""Stands in for salt-call: loads the executor from --module-dirs, and applies two states through it."""

import json
import os
import sys
import types


def add_module(name, **content):
    module = sys.modules[name] = types.ModuleType(name)
    module.__dict__.update(content)
    parent, _, last = name.rpartition(".")
    if parent:
        setattr(sys.modules[parent], last, module)


class State:
    def call(self, low):
        if low["__id__"] == "last":
            os._exit(9)  # so only the executor's reports of progress can name the states
        return {"result": True, "changes": {"new": "\u00e4"}, "comment": ""}

    def reconcile_procs(self, results):
        return True


def apply_states():
    for name in ("first", "last"):
        State().call({"state": "pkg", "__id__": name, "name": "nginx", "fun": "installed"})


for package in ("salt", "salt.cli", "salt.payload", "salt.utils"):
    add_module(package)
add_module("salt.cli.caller", ZeroMQCaller=type("Caller", (), {"return_pub": None}))
add_module("salt.config", minion_config=lambda path: {"module_dirs": []})
add_module("salt.state", State=State, _gen_tag="{0[state]}_|-{0[__id__]}_|-{0[name]}_|-{0[fun]}".format)
add_module("salt.utils.args", yamlify_arg=lambda value: value)
add_module("salt.utils.minion", running=lambda opts: [])

directory = [arg.split("=", 1)[1] for arg in sys.argv if arg.startswith("--module-dirs=")][0]
path = os.path.join(directory, "executors", "saltpeter.py")
executor = {"__file__": path, "__executors__": {"direct_call.execute": lambda opts, data, func, args, kwargs: func()}}
with open(path, encoding="utf-8") as file:
    exec(compile(file.read(), path, "exec"), executor)
opts = {"id": "m", "conf_file": "minion", "cachedir": directory, "module_dirs": [directory]}
print(json.dumps(executor["execute"](opts, {"fun": "state.apply"}, apply_states, [], {})))

"""A fake Salt for testing the real bridge.py: a master whose minions return immediately.

Tests run this file, their own changes to it and bridge.py as one script, in that order. All three therefore share
their global names.
"""
import os, queue, sys, types

def add_module(name, **content):
    m = sys.modules[name] = types.ModuleType(name)
    m.__dict__.update(content, __file__="/nonexistent")
    parent, _, last = name.rpartition(".")
    if parent:
        setattr(sys.modules[parent], last, m)
    return m

config_dir = sys.argv[1]
with open(config_dir + "/pids", "a") as f:
    f.write("%d\n" % os.getpid())
for name in ("master", "key"):
    open(config_dir + "/" + name, "a").close()

def local_user_key():
    """Return the key for local users. Salt 3006 generates a new one every time the master starts."""
    with open(config_dir + "/key") as f:
        return "key " + f.read()

class SaltException(Exception): pass
class SaltClientError(SaltException): pass
class SaltReqTimeoutError(SaltException): pass
class SaltInvocationError(SaltException, TypeError): pass
class AuthenticationError(SaltException): pass
class AuthorizationError(SaltException): pass
class EauthAuthenticationError(SaltException): pass

accepted = {"m1", "m2", "m3"}
events = queue.Queue()
job_cache = {}    # (job ID, minion ID) -> return

class Event:
    def __enter__(self): return self
    def __exit__(self, *_): pass
    def fire_event(self, data, tag): events.put({"tag": tag, "data": data})
    def get_event(self, wait, full):
        try: return events.get(timeout=wait)
        except queue.Empty: return None

class ReqChannel(Event):
    factory = classmethod(lambda cls, *_, **__: cls())
    def send(self, load, timeout): return load

class CkMinions:
    cache = None
    def __init__(self, opts): pass
    def _pki_minions(self): return set(accepted)
    def check_minions(self, expr, tgt_type):
        if tgt_type == "list":
            if any("/" in m for m in expr):    # Salt 3008 fails, and matches nothing
                return {"minions": [], "missing": []}
            return {"minions": [m for m in expr if m in accepted], "missing": [m for m in expr if m not in accepted]}
        return {"minions": sorted(accepted), "missing": []}

class LocalClient:
    def __init__(self, mopts):
        self.opts, self.key = mopts, self.__read_master_key()
        self.returners = {
            "local_cache.get_jid": lambda jid: {m: data for (j, m), data in job_cache.items() if j == jid}}
    def __read_master_key(self): return local_user_key()
    def pub(self, tgt, fun, arg, tgt_type, jid, timeout):
        if self.key != local_user_key():
            raise AuthenticationError("Authentication error occurred.")
        minions = CkMinions(self.opts).check_minions(tgt, tgt_type)["minions"]
        for m in minions:
            data = job_cache[jid, m] = {"jid": jid, "id": m, "retcode": 0, "success": True, "return": run_job(m, arg)}
            event = bus_event(m, data)
            if event:
                events.put({"tag": "salt/job/%s/ret/%s" % (jid, m), "data": event})
        return {"jid": jid, "minions": minions}

def run_job(minion, arg):
    """Return a minion's result for a job. Tests may replace this function."""
    return True

def bus_event(minion, data):
    """Return the event for a minion's return, or None to drop the event. The job cache gets the return either way."""
    return data

add_module("salt")
add_module("salt.utils")
add_module("salt.channel")
add_module("salt.cache", Cache=None)
add_module("salt.channel.client", ReqChannel=ReqChannel)
add_module("salt.client", LocalClient=LocalClient)
add_module("salt.config", master_config=lambda file: {
    "sock_dir": config_dir, "cachedir": config_dir, "pki_dir": config_dir, "master_job_cache": "local_cache",
    "interface": "127.0.0.1", "ret_port": 0})
add_module("salt.exceptions", **{c.__name__: c for c in SaltException.__subclasses__()})
add_module("salt.utils.args", condition_input=lambda args, kwarg: kwarg)
add_module("salt.utils.event", get_event=lambda *_, **__: Event())
add_module("salt.utils.minions", CkMinions=CkMinions, nodegroup_comp=lambda name, groups: "")
add_module("salt.utils.network", ip_bracket=str)
add_module("salt.version", __version__="3007.99")

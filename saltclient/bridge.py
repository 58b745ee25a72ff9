"""The bridge: does for a Saltpeter node what only Salt's own Python on a master's host can.

Run by the interpreter that Salt is installed in, with the master's configuration directory as its argument. One JSON object
a line: requests on stdin, answers and events on stdout, log records on stderr. Ends with its stdin. Standard library and
Salt alone; the same text works on 3006, 3007 and 3008.

  <- {"event": "hello", "protocol": 1, "salt": "3007.14", "pid": 1, "host": "salt01"}     first, once Salt is loaded
  -> {"id": 1, "op": "publish", "expires": 12.5, ...}     expires: CLOCK_BOOTTIME in s, after which nobody wants it any more
  <- {"id": 1, "ok": ...}  or  {"id": 1, "error": "text", "class": "expression"}     "part" before "ok" where there is a lot
  <- {"event": "return", "jid": ..., "minion": ..., "return": ..., "retcode": 0, "success": true}    of jids published here
  <- {"event": "bus", "up": true}      the master's event bus is heard, or not
  <- {"event": "fatal", "error": "text"}

Publishing and asking the master may take until the request expires; what needs only files goes past them, by threads of its
own. Nothing here retries: whoever asks knows what is safe.
"""
import collections
import contextlib
import copy
import functools
import glob
import hashlib
import json
import logging
import os
import queue
import re
import socket
import sys
import threading
import time

PROTOCOL = 1
PUBLISHERS, READERS = 8, 4          # threads
TRACKED = 20000                     # jids whose returns are passed on
MOST_KEYS, MOST_MINIONS = 100, 50000    # of minions' data, that are kept
TRIMMED = "VALUE_TRIMMED"
NO_VOTER = "the master answers nothing until the other masters of its cluster have taken it in (cluster_retry)"
HEARTBEAT, SILENCE = 5.0, 15.0      # s: between own events on the bus; until a silent bus counts as lost
TYPES = ("glob", "pcre", "list", "grain", "grain_pcre", "pillar", "pillar_pcre", "nodegroup", "range", "compound", "ipcidr")

log = logging.getLogger("bridge")


class Refusal(Exception):
    """An answer that is an error of one of the classes unreachable, doubtful, denied, expression, nokey, failed."""

    def __init__(self, kind, text):
        super().__init__(text)
        self.kind = kind


class Lines:
    """What goes to the node. Salt prints to stdout, so that is turned to stderr first."""

    def __init__(self):
        self._out = os.fdopen(os.dup(1), "w", encoding="utf-8")
        self._lock = threading.Lock()
        os.dup2(2, 1)

    def send(self, **fields):
        line = json.dumps(fields, default=_plain) + "\n"
        with self._lock:
            self._out.write(line)
            self._out.flush()


def _plain(value):
    """What JSON can't say: bytes, sets, Salt's own types."""
    if isinstance(value, (bytes, bytearray)):
        return bytes(value).decode("utf-8", "replace")
    if isinstance(value, (set, frozenset, tuple)):
        return list(value)
    return str(value)


def _returned(minion, data, output):
    """What a minion returned, with its strings cut after so many bytes."""
    left_out = []
    return {"minion": minion, "return": _cut(data.get("return"), output, left_out), "retcode": data.get("retcode"),
            "success": data.get("success"), "left_out": sum(left_out)}


def _trimmed(value):
    """Whether Salt put a word in the place of a text that is too long for an event (max_event_size)."""
    return TRIMMED in (value.values() if isinstance(value, dict) else [value])


def _cut(value, most, left_out):
    if isinstance(value, str):
        text = value.encode("utf-8", "replace")
        if len(text) > most:
            value = text[:most].decode("utf-8", "ignore")
            left_out.append(len(text) - len(value.encode("utf-8")))
        return value
    if isinstance(value, dict):
        return {str(_plain(k) if isinstance(k, bytes) else k): _cut(v, most, left_out) for k, v in value.items()}
    if isinstance(value, (list, tuple)):
        return [_cut(v, most, left_out) for v in value]
    return value


class Records(logging.Handler):
    """Passes log records on to stderr and keeps those of a thread that asked for it: Salt says only there what is wrong
    with an expression."""

    def __init__(self):
        super().__init__(logging.WARNING)
        self._mine = threading.local()

    def emit(self, record):
        text = record.getMessage()
        if record.exc_info and record.exc_info[1] is not None:
            text += ": %s" % record.exc_info[1]
        kept = getattr(self._mine, "kept", None)
        if kept is not None and record.name == "salt.utils.minions" and record.levelno >= logging.ERROR:
            kept.append((record, text))
            return
        sys.stderr.write("%s %s: %s\n" % (record.levelname, record.name, " ".join(text.split())))
        sys.stderr.flush()

    def keep(self):
        self._mine.kept = []

    def kept(self):
        kept, self._mine.kept = self._mine.kept, None
        return kept


class Config:
    """The master's options, read again when its files have changed. Each thread keeps what it makes of them."""

    def __init__(self, directory):
        self.file = os.path.join(directory, "master")
        self._lock = threading.Lock()
        self._looked = 0.0
        self._files = self._salt = None
        self._local = threading.local()
        self.opts = None
        self._check()

    def _check(self):
        with self._lock:
            if self.opts is not None and time.monotonic() - self._looked < 1:
                return
            self._looked = time.monotonic()
            files = self._stamp([self.file] + self._included())
            installed = self._stamp([salt.version.__file__, os.path.join(os.path.dirname(salt.version.__file__), "_version.txt")])
            if self._salt not in (None, installed):
                log.warning("Salt was upgraded: ending to be started with the new one")
                os._exit(0)
            if files != self._files:
                self.opts = self._read()
            self._files, self._salt = files, installed

    def _included(self):
        """The files beside the first one, as far as is known: what it includes may lie anywhere."""
        more = (self.opts or {}).get("include") or []
        names = [os.path.join("master.d", "*")] + ([more] if isinstance(more, str) else list(more))
        return sorted(f for name in names for f in glob.glob(os.path.join(os.path.dirname(self.file), name)))

    @staticmethod
    def _stamp(files):
        out = []
        for name in files:
            try:
                st = os.stat(name)
                out.append((name, st.st_mtime_ns, st.st_size))
            except OSError:
                out.append((name, None, None))
        return out

    def _read(self):
        if not os.access(self.file, os.R_OK):
            raise Refusal("denied" if os.path.exists(self.file) else "failed", "%s can't be read; is a salt-master configured here, and may this user read it?" % self.file)
        opts = salt.config.master_config(self.file)
        opts["request_channel_tries"] = 1       # every wait has one deadline
        return opts

    def get(self, make):
        """What make(opts) gave this thread, made again when the options are new."""
        self._check()
        have = self._local.__dict__.get(make)
        if have is None or have[0] is not self.opts:
            opts = self.opts
            # Salt changes the options that it is given, while another thread may be iterating over them.
            have = self._local.__dict__[make] = (opts, make(copy.deepcopy(opts)))
        return have[1]

    def drop(self, make):
        """Has it made again: its state after an error is unknown."""
        self._local.__dict__.pop(make, None)


# ---- made of the options, one for each thread

def local_client(opts):
    return salt.client.LocalClient(mopts=opts)


def matcher(opts):
    class Minions(salt.utils.minions.CkMinions):
        """Salt's own, with ranges, which it expands to what it can't take itself. And for minions alone: 3008 takes the resources that they
        manage for minions, too, which have no key and start nothing."""

        def _check_range_minions(self, expr, greedy, *args, **kwargs):
            got = super()._check_range_minions(expr, greedy, *args, **kwargs)
            return got if isinstance(got, dict) else {"minions": self._check_list_minions(list(got), greedy)["minions"], "missing": []}

        registry = None

        def _augment_with_resources(self, minion_ids):
            return minion_ids

        def _augment_grain_match_with_resource_grains(self, *_, **__):
            pass

        def _check_resource_minions(self, *_, **__):
            return {"minions": [], "missing": []}

        def _check_cache_minions(self, expr, delimiter, *args, **kwargs):
            with self.cache.asked([expr.split(delimiter)[0]]):
                return super()._check_cache_minions(expr, delimiter, *args, **kwargs)

        def _check_ipcidr_minions(self, *args, **kwargs):
            with self.cache.asked(["ipv4", "ipv6"]):
                return super()._check_ipcidr_minions(*args, **kwargs)

    found = Minions(opts)
    found.cache = MinionData(found.cache, opts)
    if hasattr(found, "key") and key_cache(opts) is None:
        found.key.list_keys = functools.partial(listing.get, keys_directory(opts), found.key.list_keys)
    return found


class MinionData:
    """Salt's cache of the minions' data, for one thread. An expression has all of it read, which takes seconds for thousands of minions; so what
    expressions ask for is kept, for all threads, as long as the files are the same. All of it would be a gigabyte."""

    _lock = threading.Lock()    # who waits for it finds what another thread has read
    _keys = frozenset()         # that were asked for, at the top of grains or pillar
    _kept = {}                  # by file: its stamp, the keys, the data without others

    def __init__(self, cache, opts):
        self._cache, self._opts, self._asked = cache, opts, None

    def __getattr__(self, name):
        return getattr(self._cache, name)

    @classmethod
    def expect(cls, text):
        """Has all keys that a compound names kept from the first reading on, which other words, and other threads, need as well."""
        with cls._lock:
            cls._keys |= set(re.findall(r"\b[GPIJ]@([^\s:]+):", text))

    @contextlib.contextmanager
    def asked(self, keys):
        """Says which keys are looked at meanwhile."""
        self._asked = None if "*" in keys or self._opts.get("cache") != "localfs" else frozenset(keys)
        try:
            yield
        finally:
            self._asked = None

    def fetch(self, bank, key):
        if self._asked is None:
            return self._cache.fetch(bank, key)
        file = os.path.join(self._opts["cachedir"], bank, key + ".p")
        return (self._known(file) or self._read(file, bank, key))[2]

    def _known(self, file):
        """What is kept of a file, if it is still the same and holds what is asked for."""
        kept = self._kept.get(file)
        return kept if kept and self._asked <= kept[1] and kept[0] == self._stamp(file) else None

    def _read(self, file, bank, key):
        with self._lock:
            kept = self._known(file)
            if not kept:
                if len(self._keys) > MOST_KEYS or len(self._kept) > MOST_MINIONS:
                    MinionData._keys, MinionData._kept = frozenset(), {}
                MinionData._keys |= self._asked
                stamp, data = self._stamp(file), self._cache.fetch(bank, key)
                nested = bank.startswith("minions/")    # grains and pillar in one, until 3007
                kept = stamp, self._keys, {k: self._cut(v) for k, v in data.items()} if nested and data else self._cut(data)
                if stamp:
                    self._kept[file] = kept
            return kept

    def _cut(self, data):
        """Data without the keys that nobody asked for. Salt finds others than strings by what they look like."""
        return {k: v for k, v in data.items() if k in self._keys or not isinstance(k, str)} if isinstance(data, dict) else data

    @staticmethod
    def _stamp(file):
        try:
            st = os.stat(file)
            return st.st_ino, st.st_mtime_ns, st.st_size
        except OSError:
            return None


class Listing:
    """The master's lists of keys, read again only when the directory of accepted ones has changed: 3008 reads every key for them, which
    takes seconds for 10,000. All threads share them."""

    def __init__(self):
        self._lock = threading.Lock()
        self._of, self._lists = None, {}

    def get(self, directory, read):
        with self._lock:
            changed = os.stat(directory).st_mtime
            if self._of != (directory, changed):
                fresh = time.time() - changed < 2       # the time of files may stand still for some ms
                self._of, self._lists = None if fresh else (directory, changed), read()
            return {status: list(ids) for status, ids in self._lists.items()}


listing = Listing()


class Marks:
    """A digest of each accepted key. Files are read again when they have changed, and looked at when their directory has."""

    def __init__(self):
        self._lock = threading.Lock()
        self._state, self._files = None, {}     # by minion: the file's stamp, the digest

    def get(self, directory, known):
        with self._lock:
            st = os.stat(directory)
            state = "%s %d %d" % (directory, st.st_ino, st.st_mtime_ns)
            if state == known == self._state:
                return {"state": state}
            fresh, files = time.time() - st.st_mtime < 2, {}    # the time of files may stand still for some ms
            for entry in os.scandir(directory):
                with contextlib.suppress(FileNotFoundError):
                    files[entry.name] = self._mark(entry)
            self._state, self._files = None if fresh else state, files
            return {"state": state, "marks": {minion: mark for minion, (_, mark) in files.items() if not minion.startswith(".")}}

    def _mark(self, entry):
        st = entry.stat()
        stamp = st.st_ino, st.st_mtime_ns, st.st_size
        was = self._files.get(entry.name)
        if was and was[0] == stamp:
            return was
        with open(entry.path, "rb") as f:
            return stamp, hashlib.sha256(f.read(64 << 10).strip()).hexdigest()[:32]


marks = Marks()


def keys_directory(opts):
    """The directory of the accepted keys."""
    return os.path.join(opts["cluster_pki_dir"] if opts.get("cluster_id") else opts["pki_dir"], "minions")


def own_key(opts):
    """What changes with the key by which minions know the master."""
    file = (opts["cluster_pki_dir"], "cluster.pub") if opts.get("cluster_id") else (opts["pki_dir"], "master.pub")
    try:
        with open(os.path.join(*file), "rb") as f:
            return hashlib.sha256(f.read(64 << 10)).hexdigest()[:32]
    except OSError:
        return ""


def key_cache(opts):
    """Where 3008 may keep keys otherwise than as files."""
    driver = opts.get("keys.cache_driver")
    if not driver or driver == "localfs_key":
        return None
    return salt.cache.Cache(opts, driver=driver)


class Bridge:
    """Does what requests ask for."""

    def __init__(self, config, lines, records, bus):
        self.config, self.lines, self.records, self.bus = config, lines, records, bus

    def do(self, request):
        """Answers one request."""
        answer = {"id": request.get("id")}
        try:
            in_time(request)
            answer["ok"] = getattr(self, "op_" + request["op"])(request)
        except Refusal as err:
            answer.update(error=str(err), **{"class": err.kind})
        except Exception as err:    # whatever Salt raises is an answer; the bridge goes on
            answer.update(error="%s: %s" % (type(err).__name__, err), **{"class": classify(err)})
            log.debug("request failed", exc_info=True)
        self.lines.send(**answer)

    def op_resolve(self, request):
        """The minions that an expression matches by what the master has in its caches."""
        return self._matched(request["type"], request["text"])

    def _matched(self, kind, text):
        if kind not in TYPES:
            raise Refusal("expression", "unknown target type %r; there are %s" % (kind, " ".join(TYPES)))
        if kind == "compound":
            MinionData.expect(" ".join(text))
        self.records.keep()
        try:
            got = self.config.get(matcher).check_minions(target(kind, text), kind)
        finally:
            kept = self.records.kept()
        for record, said in kept:
            broken = isinstance(record.exc_info[1] if record.exc_info else None, OSError) or "while evaluating" in record.msg
            raise Refusal("failed" if broken else "expression", said)
        return {"minions": sorted(got["minions"]), "missing": sorted(got.get("missing") or [])}

    def op_publish(self, request):
        """Publishes under the given jid; the minions that the master expects to do it."""
        kind, text = request["type"], request["text"]
        if kind not in TYPES:
            raise Refusal("expression", "unknown target type %r; there are %s" % (kind, " ".join(TYPES)))
        client = self.config.get(local_client)
        client.key = client._LocalClient__read_master_key()     # 3006 makes a new one whenever the master starts
        if not client.key:
            raise Refusal("denied", "the master's key for local users below %s can't be read: run as root or as the master's user" % client.opts["cachedir"])
        if request["output"]:
            self.bus.track(request["jid"], request["output"])
        args = salt.utils.args.condition_input([], request["kwarg"] or None)
        in_time(request)        # what came before may have taken long
        try:
            got = client.pub(target(kind, text), request["fun"], args, kind, jid=request["jid"],
                             timeout=max(0.5, left(request) - 0.3))
        except salt.exceptions.SaltReqTimeoutError:
            self.config.drop(local_client)
            raise Refusal("doubtful", "the master did not answer the publish in time")
        except salt.exceptions.SaltClientError as err:
            # Bare it is raised before anything is sent: the master's socket is not there.
            raise Refusal("unreachable", str(err) or "no master runs here: its socket below %s is not there" % client.opts["sock_dir"])
        except KeyError as err:
            if err.args != ("jid",):
                raise
            raise Refusal("unreachable", NO_VOTER)      # it answered, and not with a job: what it publishes has an id
        if not got:
            raise Refusal("denied", "the master does not take the key of its local user: run as root or as the master's user")
        if not got.get("minions"):
            self._matched(kind, text)       # raises where nothing matches because the expression is wrong
        return {"minions": sorted(got.get("minions") or [])}

    def op_lookup(self, request):
        """What the master's job cache has of a jid and some minions, a part for each."""
        client = self.config.get(local_client)
        got = client.returners[client.opts["master_job_cache"] + ".get_jid"](request["jid"])
        for minion in request["minions"]:
            if minion in got:
                self.lines.send(id=request["id"], part=_returned(minion, got[minion], request["output"]))
        return {}

    def op_key(self, request):
        """The key that the master has accepted for a minion."""
        minion = request["minion"]
        if not minion or minion.startswith(".") or any(c in minion for c in "/\\\0"):
            raise Refusal("nokey", "%r can't be a minion's id" % minion)
        cache = self.config.get(key_cache)
        if cache is not None:
            entry = cache.fetch("keys", minion) or {}
            if entry.get("state") == "accepted":
                return {"pem": entry["pub"]}
            raise Refusal("nokey", "the master has accepted no key of %r" % minion)
        try:
            with open(os.path.join(keys_directory(self.config.opts), minion), encoding="ascii") as f:
                return {"pem": f.read(64 << 10)}
        except FileNotFoundError:
            raise Refusal("nokey", "the master has accepted no key of %r" % minion)

    def op_marks(self, request):
        """What changes with each accepted key, where that is a file; none where the node knows it already. And what does with the master's own."""
        opts = self.config.opts
        got = {"state": ""} if self.config.get(key_cache) is not None else marks.get(keys_directory(opts), request["known"])
        return dict(got, own=own_key(opts))

    def op_standings(self, request):
        """What is remarkable about minions beside their accepted keys: other keys under their ids, and that nothing is remembered of them."""
        opts, keys, data = self.config.opts, self.config.get(key_cache), self.config.get(matcher).cache
        pki = os.path.dirname(keys_directory(opts))
        remembers = data is not None and opts.get("minion_data_cache", True)
        out = {}
        for minion in request["minions"]:
            if not minion or minion.startswith(".") or any(c in minion for c in "/\\\0"):
                continue
            if keys is None:
                has = {state: os.path.exists(os.path.join(pki, folder, minion)) for state, folder in
                       (("accepted", "minions"), ("pending", "minions_pre"), ("rejected", "minions_rejected"), ("denied", "minions_denied"))}
            else:
                state = (keys.fetch("keys", minion) or {}).get("state")
                has = {s: s == state for s in ("accepted", "pending", "rejected")}
                has["denied"] = bool(keys.fetch("denied_keys", minion))
            has["blank"] = bool(has.pop("accepted") and remembers
                                and not data.contains("grains", minion) and not data.contains("minions/" + minion, "data"))
            if any(has.values()):
                out[minion] = has
        return out

    def op_health(self, request):
        """Asks a worker of the master to send a word back."""
        opts = self.config.get(dict)
        uri = "tcp://%s:%s" % (salt.utils.network.ip_bracket(opts["interface"]), opts["ret_port"])
        with salt.channel.client.ReqChannel.factory(opts, crypt="clear", master_uri=uri) as channel:
            got = channel.send({"cmd": "ping"}, timeout=max(0.5, left(request) - 0.3))
        if "cluster_retry" in str(got):
            raise Refusal("unreachable", NO_VOTER)
        if not isinstance(got, dict) or got.get("cmd") != "ping":
            raise Refusal("unreachable", "the master sent no sensible answer to a ping: %r" % (got,))
        return {"salt": salt.version.__version__, "filtered": bool(opts.get("zmq_filtering")), "bus": self.bus.up,
                "job_cache": bool(opts.get("job_cache", True)), "data_cache": bool(opts.get("minion_data_cache", True)),
                "keys": len(self.config.get(matcher)._pki_minions())}


def target(kind, text):
    """An expression as Salt takes it: a list stays one, and so do the words of a compound."""
    return text if kind == "list" or len(text) > 1 else text[0]


def left(request):
    """Seconds until a request expires."""
    return request["expires"] - time.clock_gettime(time.CLOCK_BOOTTIME)


def in_time(request):
    """Refuses a request that nobody wants any more."""
    if left(request) <= 0:
        raise Refusal("unreachable", "the request was too old when it was its turn")


def classify(err):
    """The class of an error that Salt raised, where nothing was published."""
    ex = salt.exceptions
    if isinstance(err, (ex.AuthenticationError, ex.AuthorizationError, ex.EauthAuthenticationError, PermissionError)):
        return "denied"
    if isinstance(err, ex.SaltInvocationError):
        return "expression"
    if isinstance(err, (ex.SaltReqTimeoutError, ex.SaltClientError, ConnectionError)):
        return "unreachable"
    return "failed"


class Bus(threading.Thread):
    """Listens to the master's event bus, in its own thread as Salt's subscriber wants, and tells of returns.

    A subscriber that lost its master is silent like a quiet bus; so an event of our own is sent round now and then, and when
    none comes back for long the subscription is made anew."""

    def __init__(self, config, lines):
        super().__init__(name="bus", daemon=True)
        self.config, self.lines, self.up = config, lines, False
        self._tracked, self._lock = collections.OrderedDict(), threading.Lock()

    def track(self, jid, output):
        """Has the returns of a jid passed on, so much of each text."""
        with self._lock:
            self._tracked[jid] = output
            self._tracked.move_to_end(jid)
            while len(self._tracked) > TRACKED:
                self._tracked.popitem(last=False)

    def run(self):
        while True:
            try:
                self._listen()
            except Exception as err:    # of a master that goes away, anything may come
                log.debug("bus: %s", err)
            self._say(False)
            time.sleep(1)

    def _say(self, up):
        if up != self.up:
            self.up = up
            self.lines.send(event="bus", up=up)

    def _listen(self):
        opts = self.config.get(dict)
        tag = "saltpeter/bridge/%d" % os.getpid()
        with salt.utils.event.get_event("master", sock_dir=opts["sock_dir"], opts=opts, listen=True) as events:
            sent, heard = 0.0, time.monotonic()
            while time.monotonic() - heard < SILENCE:
                if time.monotonic() - sent > (HEARTBEAT if self.up else 1):
                    sent = time.monotonic()
                    events.fire_event({"at": time.time()}, tag)
                event = events.get_event(wait=1, full=True)
                if event is None:
                    continue
                heard = time.monotonic()
                if event["tag"] == tag:
                    self._say(True)
                elif "/ret/" in event["tag"]:
                    self._returned(event["data"])

    def _returned(self, data):
        jid, minion = str(data.get("jid", "")), data.get("id")
        with self._lock:
            output = self._tracked.get(jid)
        if not output or not minion or _trimmed(data.get("return")) and self.config.opts.get("job_cache", True):
            return      # a trimmed one is looked up in the cache
        self.lines.send(event="return", jid=jid, **_returned(minion, data, output))


def serve(bridge):
    """Takes requests until stdin ends."""
    queues = {"publish": queue.SimpleQueue(), "health": queue.SimpleQueue(), "": queue.SimpleQueue()}
    for kind, count in (("publish", PUBLISHERS), ("health", 1), ("", READERS)):
        for _ in range(count):
            threading.Thread(target=_work, args=(bridge, queues[kind]), daemon=True).start()
    for line in sys.stdin:
        request = json.loads(line)
        queues.get(request["op"], queues[""]).put(request)


def _work(bridge, requests):
    while True:
        bridge.do(requests.get())


def main():
    lines, records = Lines(), Records()
    logging.getLogger().addHandler(records)
    logging.getLogger().setLevel(logging.WARNING)
    try:
        load()
        config = Config(sys.argv[1])
        bus = Bus(config, lines)
        lines.send(event="hello", protocol=PROTOCOL, salt=salt.version.__version__, pid=os.getpid(), host=socket.gethostname())
    except Exception as err:    # the node shall say why, however Salt is broken
        lines.send(event="fatal", error="%s: %s" % (type(err).__name__, err))
        return
    bus.start()
    try:
        serve(Bridge(config, lines, records, bus))
    finally:
        os._exit(0)     # threads may be waiting for a master that is gone


def load():
    """Imports Salt, which takes its time and may fail."""
    global salt
    import salt.cache
    import salt.channel.client
    import salt.client
    import salt.config
    import salt.exceptions
    import salt.utils.args
    import salt.utils.event
    import salt.utils.minions
    import salt.utils.network
    import salt.version


if __name__ == "__main__":
    main()

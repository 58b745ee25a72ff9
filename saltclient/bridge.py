"""Bridge between a Saltpeter node and the Salt master on the same host.

The node runs this script in the Python interpreter that Salt is installed in, and passes the master's configuration
directory as the only argument. The script needs only the standard library and Salt, and works with Salt 3006, 3007
and 3008, on Python 3.6 or newer. It exits when stdin is closed.

Requests arrive on stdin. Responses and events go to stdout, and log records go to stderr. Each request, response and
event is one JSON object on its own line ("->" is sent by the node, "<-" by the bridge):

  <- {"event": "hello", "protocol": 1, "salt": "3007.14", "pid": 1, "host": "salt01"}
     The first line, sent once Salt is loaded.
  -> {"id": 1, "op": "publish", "expires": 12.5, ...}
     A request. "expires" is the time after which the node no longer wants it, in CLOCK_BOOTTIME seconds.
  <- {"id": 1, "ok": ...}  or  {"id": 1, "error": "text", "class": "expression"}
     The response. A large result is sent as several {"id": 1, "part": ...} lines before "ok".
  <- {"event": "return", "jid": ..., "minion": ..., "return": ..., "retcode": 0, "success": true}
     A minion's return for a job that this bridge published.
  <- {"event": "bus", "up": true}
     The connection to the master's event bus came up or went down.
  <- {"event": "fatal", "error": "text"}
     The bridge could not start.

Publishes and health checks wait for the master, and can block until the request expires. Requests that only read files
have their own threads, so they are not delayed. The bridge never retries, because only the node knows when a retry is
safe.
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
import traceback

PROTOCOL = 1
CLOCK_BOOTTIME = 7          # Python 3.6 has no name for it
PUBLISH_THREADS = 8
READ_THREADS = 4
MAX_TRACKED_JOBS = 20000    # jobs whose returns are forwarded to the node
MAX_CACHED_KEYS = 100       # top-level grain and pillar keys in MinionDataCache
MAX_CACHED_FILES = 50000    # minion data files in MinionDataCache
TRIMMED = "VALUE_TRIMMED"
NOT_IN_CLUSTER = "the master rejects requests until it has joined its master cluster (cluster_retry)"
HEARTBEAT_INTERVAL = 5.0    # seconds between the bridge's own events on the event bus
BUS_TIMEOUT = 15.0          # seconds without any event until the bus counts as disconnected
TARGET_TYPES = ("glob", "pcre", "list", "grain", "grain_pcre", "pillar", "pillar_pcre", "nodegroup", "range",
                "compound", "ipcidr")

log = logging.getLogger("bridge")


class Refusal(Exception):
    """An error that is reported to the node with an error class.

    The classes are unreachable, doubtful (outcome unknown), denied, expression, nokey and failed.
    """

    def __init__(self, error_class, text):
        super().__init__(text)
        self.error_class = error_class


class MessageWriter:
    """Writes JSON lines to the node.

    Salt prints to stdout, so the writer keeps the real stdout for itself and redirects file descriptor 1 to stderr.
    """

    def __init__(self):
        self._out = os.fdopen(os.dup(1), "w", encoding="utf-8")
        self._lock = threading.Lock()
        os.dup2(2, 1)

    def send(self, **fields):
        line = json.dumps(fields, default=_to_json_value) + "\n"
        with self._lock:
            self._out.write(line)
            self._out.flush()


def _to_json_value(value):
    """Convert a value that JSON can't encode, such as bytes, a set or one of Salt's own types."""
    if isinstance(value, (bytes, bytearray)):
        return bytes(value).decode("utf-8", "replace")
    if isinstance(value, (set, frozenset, tuple)):
        return list(value)
    return str(value)


def _format_return(minion, data, max_bytes):
    """Convert a minion's return to the node's format, and truncate each of its strings to max_bytes."""
    dropped = []
    return {"minion": minion, "return": _truncate_strings(data.get("return"), max_bytes, dropped),
            "retcode": data.get("retcode"), "success": data.get("success"), "left_out": sum(dropped)}


def _is_trimmed(value):
    """Report whether Salt replaced a string in value because it was too long for an event (max_event_size)."""
    return TRIMMED in (value.values() if isinstance(value, dict) else [value])


def _truncate_strings(value, max_bytes, dropped):
    """Return value with each string truncated to max_bytes. Append the numbers of removed bytes to dropped."""
    if isinstance(value, str):
        encoded = value.encode("utf-8", "replace")
        if len(encoded) > max_bytes:
            value = encoded[:max_bytes].decode("utf-8", "ignore")
            dropped.append(len(encoded) - len(value.encode("utf-8")))
        return value
    if isinstance(value, dict):
        return {str(_to_json_value(k) if isinstance(k, bytes) else k): _truncate_strings(v, max_bytes, dropped)
                for k, v in value.items()}
    if isinstance(value, (list, tuple)):
        return [_truncate_strings(v, max_bytes, dropped) for v in value]
    return value


class LogHandler(logging.Handler):
    """Writes log records to stderr, and lets a thread capture the errors from Salt's target matching instead.

    The log is the only place where Salt reports why a target expression is invalid.
    """

    def __init__(self):
        super().__init__(logging.WARNING)
        self._local = threading.local()

    def emit(self, record):
        text = record.getMessage()
        if record.exc_info and record.exc_info[1] is not None:
            text += ": %s" % record.exc_info[1]
        captured = getattr(self._local, "captured", None)
        if captured is not None and record.name == "salt.utils.minions" and record.levelno >= logging.ERROR:
            captured.append((record, text))
            return
        sys.stderr.write("%s %s: %s\n" % (record.levelname, record.name, " ".join(text.split())))
        sys.stderr.flush()

    def start_capture(self):
        self._local.captured = []

    def stop_capture(self):
        """Stop capturing in this thread, and return the captured (record, text) pairs."""
        captured, self._local.captured = self._local.captured, None
        return captured


class Config:
    """The master's options, which are reloaded when its configuration files change.

    It also caches the objects that each thread builds from the options.
    """

    def __init__(self, directory):
        self.file = os.path.join(directory, "master")
        self._lock = threading.Lock()
        self._checked_at = 0.0
        self._config_stamps = self._salt_stamps = None
        self._local = threading.local()
        self.opts = None
        self._reload_if_changed()

    def _reload_if_changed(self):
        """Check the files at most once per second. Exit if Salt was upgraded, so that the node restarts the bridge."""
        with self._lock:
            if self.opts is not None and time.monotonic() - self._checked_at < 1:
                return
            self._checked_at = time.monotonic()
            config_stamps = self._file_stamps([self.file] + self._included_files())
            salt_stamps = self._file_stamps(
                [salt.version.__file__, os.path.join(os.path.dirname(salt.version.__file__), "_version.txt")])
            if self._salt_stamps not in (None, salt_stamps):
                log.warning("Salt was upgraded: exiting to restart with the new version")
                os._exit(0)
            if config_stamps != self._config_stamps:
                self.opts = self._load()
            self._config_stamps, self._salt_stamps = config_stamps, salt_stamps

    def _included_files(self):
        """Return the files in master.d, and those that the loaded options include from any directory."""
        includes = (self.opts or {}).get("include") or []
        patterns = [os.path.join("master.d", "*")] + ([includes] if isinstance(includes, str) else list(includes))
        return sorted(f for pattern in patterns for f in glob.glob(os.path.join(os.path.dirname(self.file), pattern)))

    @staticmethod
    def _file_stamps(files):
        """Return the name, modification time and size of each file, for detecting changes."""
        stamps = []
        for name in files:
            try:
                st = os.stat(name)
                stamps.append((name, st.st_mtime_ns, st.st_size))
            except OSError:
                stamps.append((name, None, None))
        return stamps

    def _load(self):
        if not os.access(self.file, os.R_OK) and (os.path.exists(self.file) or not self._included_files()):
            raise Refusal("denied" if os.path.exists(self.file) else "failed",
                          "%s can't be read; is a salt-master configured here, and may this user read it?" % self.file)
        opts = salt.config.master_config(self.file)
        opts["request_channel_tries"] = 1   # no retries, so that each wait has a single deadline
        return opts

    def get(self, factory):
        """Return this thread's cached result of factory(opts). It is rebuilt after the options are reloaded."""
        self._reload_if_changed()
        cached = self._local.__dict__.get(factory)
        if cached is None or cached[0] is not self.opts:
            opts = self.opts
            # Pass a copy: Salt modifies the options that it receives, while another thread may be iterating over them.
            cached = self._local.__dict__[factory] = (opts, factory(copy.deepcopy(opts)))
        return cached[1]

    def discard(self, factory):
        """Discard this thread's cached result of factory, because its state is unknown after an error."""
        self._local.__dict__.pop(factory, None)


# The new_* functions are factories for Config.get, so each thread has its own instance.

def new_local_client(opts):
    return salt.client.LocalClient(mopts=opts)


def new_matcher(opts):
    class Matcher(salt.utils.minions.CkMinions):
        """Salt's target matcher, with two fixes and with caching of minion data.

        Salt expands a range to a list that its own matching code can't handle, so this class converts the list.

        Salt 3008 also matches the resources that minions manage. They have no key and can't start a wrapper, so this
        class excludes them.
        """

        def _check_range_minions(self, expr, greedy, *args, **kwargs):
            result = super()._check_range_minions(expr, greedy, *args, **kwargs)
            return result if isinstance(result, dict) else {
                "minions": self._check_list_minions(list(result), greedy)["minions"], "missing": []}

        registry = None

        def _augment_with_resources(self, minion_ids):
            return minion_ids

        def _augment_grain_match_with_resource_grains(self, *_, **__):
            pass

        def _check_resource_minions(self, *_, **__):
            return {"minions": [], "missing": []}

        def _check_cache_minions(self, expr, delimiter, *args, **kwargs):
            with self.cache.reading_keys([expr.split(delimiter)[0]]):
                return super()._check_cache_minions(expr, delimiter, *args, **kwargs)

        def _check_ipcidr_minions(self, *args, **kwargs):
            with self.cache.reading_keys(["ipv4", "ipv6"]):
                return super()._check_ipcidr_minions(*args, **kwargs)

    matcher = Matcher(opts)
    matcher.cache = MinionDataCache(matcher.cache, opts)
    if hasattr(matcher, "key") and new_key_store(opts) is None:
        matcher.key.list_keys = functools.partial(key_list_cache.get, accepted_keys_dir(opts), matcher.key.list_keys)
    return matcher


class MinionDataCache:
    """Wraps one thread's instance of Salt's minion data cache, and adds an in-memory cache that all threads share.

    To match an expression, Salt reads the data of every minion, which takes seconds with thousands of minions. This
    class keeps the data in memory until its file changes. It keeps only the keys that expressions use, because the
    complete data could take a gigabyte.
    """

    _lock = threading.Lock()    # held while reading a file, so that waiting threads can reuse the result
    _cached_keys = frozenset()  # top-level grain and pillar keys that expressions have used
    _entries = {}               # file name -> (file stamp, keys, data reduced to those keys)

    def __init__(self, cache, opts):
        self._cache, self._opts, self._needed_keys = cache, opts, None

    def __getattr__(self, name):
        return getattr(self._cache, name)

    @classmethod
    def register_keys(cls, text):
        """Register all keys in a compound expression, so that one read of a file serves all its terms and threads."""
        with cls._lock:
            cls._cached_keys |= set(re.findall(r"\b[GPIJ]@([^\s:]+):", text))

    @contextlib.contextmanager
    def reading_keys(self, keys):
        """Declare which top-level keys Salt reads inside the with block.

        A wildcard key, or a cache backend other than localfs, bypasses the in-memory cache.
        """
        self._needed_keys = None if "*" in keys or self._opts.get("cache") != "localfs" else frozenset(keys)
        try:
            yield
        finally:
            self._needed_keys = None

    def fetch(self, bank, key):
        if self._needed_keys is None:
            return self._cache.fetch(bank, key)
        file = os.path.join(self._opts["cachedir"], bank, key + ".p")
        return (self._valid_entry(file) or self._load_entry(file, bank, key))[2]

    def _valid_entry(self, file):
        """Return the cached entry for file if it has the needed keys and the file is unchanged, or else None."""
        entry = self._entries.get(file)
        return entry if entry and self._needed_keys <= entry[1] and entry[0] == self._file_stamp(file) else None

    def _load_entry(self, file, bank, key):
        with self._lock:
            entry = self._valid_entry(file)
            if not entry:
                if len(self._cached_keys) > MAX_CACHED_KEYS or len(self._entries) > MAX_CACHED_FILES:
                    MinionDataCache._cached_keys, MinionDataCache._entries = frozenset(), {}
                MinionDataCache._cached_keys |= self._needed_keys
                stamp, data = self._file_stamp(file), self._cache.fetch(bank, key)
                nested = bank.startswith("minions/")    # up to Salt 3007, one file holds both grains and pillar
                entry = stamp, self._cached_keys, (
                    {k: self._filter_keys(v) for k, v in data.items()} if nested and data else self._filter_keys(data))
                if stamp:
                    self._entries[file] = entry
            return entry

    def _filter_keys(self, data):
        """Return data without the keys that no expression has used.

        Keys that are not strings are always kept, because Salt matches them by their string form.
        """
        return ({k: v for k, v in data.items() if k in self._cached_keys or not isinstance(k, str)}
                if isinstance(data, dict) else data)

    @staticmethod
    def _file_stamp(file):
        """Return a value that changes when the file does, or None if the file can't be accessed."""
        try:
            st = os.stat(file)
            return st.st_ino, st.st_mtime_ns, st.st_size
        except OSError:
            return None


class KeyListCache:
    """Caches the master's lists of minion keys for all threads, until the directory of accepted keys changes.

    Salt 3008 reads every key to build these lists, which takes seconds for 10,000 keys.
    """

    def __init__(self):
        self._lock = threading.Lock()
        self._stamp, self._lists = None, {}

    def get(self, directory, list_keys):
        with self._lock:
            mtime = os.stat(directory).st_mtime
            if self._stamp != (directory, mtime):
                # File times are coarse, so a very recent mtime can hide a further change.
                too_recent = time.time() - mtime < 2
                self._stamp, self._lists = None if too_recent else (directory, mtime), list_keys()
            return {status: list(ids) for status, ids in self._lists.items()}


key_list_cache = KeyListCache()


class FingerprintCache:
    """Caches a digest of each accepted key.

    The key files are checked only when their directory has changed, and read only when they have changed themselves.
    """

    def __init__(self):
        self._lock = threading.Lock()
        self._state, self._files = None, {}     # _files maps a minion ID to (file stamp, digest)

    def get(self, directory, known_state):
        """Return the directory's state and the digests. The digests are omitted if the state is still known_state."""
        with self._lock:
            st = os.stat(directory)
            state = "%s %d %d" % (directory, st.st_ino, st.st_mtime_ns)
            if state == known_state == self._state:
                return {"state": state}
            # File times are coarse, so a very recent mtime can hide a further change.
            too_recent, files = time.time() - st.st_mtime < 2, {}
            for entry in os.scandir(directory):
                with contextlib.suppress(FileNotFoundError):
                    files[entry.name] = self._stamp_and_digest(entry)
            self._state, self._files = None if too_recent else state, files
            return {"state": state,
                    "marks": {minion: digest for minion, (_, digest) in files.items() if not minion.startswith(".")}}

    def _stamp_and_digest(self, entry):
        st = entry.stat()
        stamp = st.st_ino, st.st_mtime_ns, st.st_size
        cached = self._files.get(entry.name)
        if cached and cached[0] == stamp:
            return cached
        with open(entry.path, "rb") as f:
            return stamp, hashlib.sha256(f.read(64 << 10).strip()).hexdigest()[:32]


fingerprint_cache = FingerprintCache()


def accepted_keys_dir(opts):
    return os.path.join(opts["cluster_pki_dir"] if opts.get("cluster_id") else opts["pki_dir"], "minions")


def master_key_fingerprint(opts):
    """Return a digest of the public key that minions use to identify the master, or "" if it can't be read."""
    file = (opts["cluster_pki_dir"], "cluster.pub") if opts.get("cluster_id") else (opts["pki_dir"], "master.pub")
    try:
        with open(os.path.join(*file), "rb") as f:
            return hashlib.sha256(f.read(64 << 10)).hexdigest()[:32]
    except OSError:
        return ""


def new_key_store(opts):
    """Return the cache in which Salt 3008 stores minion keys, or None if the keys are plain files."""
    driver = opts.get("keys.cache_driver")
    if not driver or driver == "localfs_key":
        return None
    return salt.cache.Cache(opts, driver=driver)


class Bridge:
    """Handles the node's requests. The "op" field of a request selects one of the op_* methods by name."""

    def __init__(self, config, writer, log_handler, bus):
        self.config, self.writer, self.log_handler, self.bus = config, writer, log_handler, bus

    def handle(self, request):
        """Execute one request and send its response."""
        response = {"id": request.get("id")}
        try:
            check_not_expired(request)
            response["ok"] = getattr(self, "op_" + request["op"])(request)
        except Refusal as err:
            response.update(error=str(err), **{"class": err.error_class})
        except (Exception, SystemExit) as err:  # report any exception from Salt to the node, and keep running
            response.update(error="%s: %s" % (type(err).__name__, err), **{"class": classify_error(err)})
            log.debug("request failed", exc_info=True)
        self.writer.send(**response)

    def op_resolve(self, request):
        """Return the minions that an expression matches according to the master's caches."""
        result = self._match(request["type"], request["text"])
        if request.get("pillar"):   # only Salt 3008 has these two banks, and can lose one without the other
            cache = self.config.get(new_matcher).cache
            result["nopillar"] = sorted(set(cache.list("grains")) - set(cache.list("pillar")))
        if request.get("expand"):
            result["expanded"] = expand_nodegroups(request["expand"], self.config.opts.get("nodegroups") or {})
        return result

    def _match(self, target_type, text):
        if target_type not in TARGET_TYPES:
            raise Refusal("expression", "unknown target type %r; there are %s" % (target_type, " ".join(TARGET_TYPES)))
        if target_type == "compound":
            MinionDataCache.register_keys(" ".join(text))
        self.log_handler.start_capture()
        try:
            result = self.config.get(new_matcher).check_minions(salt_target(target_type, text), target_type)
        finally:
            errors = self.log_handler.stop_capture()
        for record, message in errors:
            is_internal = (isinstance(record.exc_info[1] if record.exc_info else None, OSError)
                           or "while evaluating" in record.msg)
            raise Refusal("failed" if is_internal else "expression", message)
        return {"minions": sorted(result["minions"]), "missing": sorted(result.get("missing") or [])}

    def op_publish(self, request):
        """Publish a job under the given job ID, and return the minions that the master expects to run it."""
        target_type, text = request["type"], request["text"]
        if target_type not in TARGET_TYPES:
            raise Refusal("expression", "unknown target type %r; there are %s" % (target_type, " ".join(TARGET_TYPES)))
        client = self.config.get(new_local_client)
        # Reread the key for local users, because Salt 3006 generates a new one every time the master starts.
        client.key = client._LocalClient__read_master_key()
        if not client.key:
            raise Refusal("denied", "the master's key for local users below %s can't be read: "
                                    "run as root or as the master's user" % client.opts["cachedir"])
        if request["output"]:
            self.bus.track(request["jid"], request["output"])
        args = salt.utils.args.condition_input([], request["kwarg"] or None)
        if "grace" in request:  # the job can't be repeated, so it goes only to a master that has just answered
            self._ping_master(request)
        check_not_expired(request)  # check again, because the steps above can be slow
        try:
            result = client.pub(salt_target(target_type, text), request["fun"], args, target_type, jid=request["jid"],
                                timeout=max(0.5, seconds_left(request) + request.get("grace", 0) - 0.3))
        except salt.exceptions.SaltReqTimeoutError:
            self.config.discard(new_local_client)
            raise Refusal("doubtful", "the master did not answer the publish in time")
        except salt.exceptions.SaltClientError as err:
            # Salt raises this without a message, and before it sends anything, if the master's socket is missing.
            raise Refusal("unreachable",
                          str(err) or "no master runs here: its socket below %s is not there" % client.opts["sock_dir"])
        except KeyError as err:
            if err.args != ("jid",):
                raise
            # The master responded without a job ID, so it has published nothing.
            raise Refusal("unreachable", NOT_IN_CLUSTER)
        if not result:
            raise Refusal("denied",
                          "the master does not take the key of its local user: run as root or as the master's user")
        if not result.get("minions"):
            self._match(target_type, text)  # raises if nothing matched because the expression is invalid
        return {"minions": sorted(result.get("minions") or [])}

    def op_lookup(self, request):
        """Read a job from the master's job cache, and send each requested minion's return as a partial response."""
        client = self.config.get(new_local_client)
        returns = client.returners[client.opts["master_job_cache"] + ".get_jid"](request["jid"])
        for minion in request["minions"]:
            if minion in returns:
                self.writer.send(id=request["id"], part=_format_return(minion, returns[minion], request["output"]))
        return {}

    def op_key(self, request):
        """Return the public key that the master has accepted for a minion."""
        minion = request["minion"]
        if not minion or minion.startswith(".") or any(c in minion for c in "/\\\0"):
            raise Refusal("nokey", "%r can't be a minion's id" % minion)
        key_store = self.config.get(new_key_store)
        if key_store is not None:
            entry = key_store.fetch("keys", minion) or {}
            if entry.get("state") == "accepted":
                return {"pem": entry["pub"]}
            raise Refusal("nokey", "the master has accepted no key of %r" % minion)
        try:
            with open(os.path.join(accepted_keys_dir(self.config.opts), minion), encoding="ascii") as f:
                return {"pem": f.read(64 << 10)}
        except FileNotFoundError:
            raise Refusal("nokey", "the master has accepted no key of %r" % minion)

    def op_marks(self, request):
        """Return the fingerprints of the accepted keys and of the master's own key.

        The accepted keys are omitted if they are not stored as files, or if the node already has their current state.
        """
        opts = self.config.opts
        result = ({"state": ""} if self.config.get(new_key_store) is not None
                  else fingerprint_cache.get(accepted_keys_dir(opts), request["known"]))
        return dict(result, own=master_key_fingerprint(opts))

    def op_standings(self, request):
        """Return the status of each requested minion that has a pending, rejected or denied key, or no cached data."""
        opts, key_store, data_cache = (
            self.config.opts, self.config.get(new_key_store), self.config.get(new_matcher).cache)
        pki_dir = os.path.dirname(accepted_keys_dir(opts))
        has_data_cache = data_cache is not None and opts.get("minion_data_cache", True)
        statuses = {}
        for minion in request["minions"]:
            if not minion or minion.startswith(".") or any(c in minion for c in "/\\\0"):
                continue
            if key_store is None:
                status = {state: os.path.exists(os.path.join(pki_dir, folder, minion)) for state, folder in
                          (("accepted", "minions"), ("pending", "minions_pre"), ("rejected", "minions_rejected"),
                           ("denied", "minions_denied"))}
            else:
                state = (key_store.fetch("keys", minion) or {}).get("state")
                status = {s: s == state for s in ("accepted", "pending", "rejected")}
                status["denied"] = bool(key_store.fetch("denied_keys", minion))
            if status.pop("accepted") and has_data_cache:
                status.update(cache_status(data_cache, minion))
            if any(status.values()):
                statuses[minion] = status
        return statuses

    def _ping_master(self, request):
        """Raise an error unless one of the master's workers answers before the request expires."""
        opts = self.config.get(dict)
        uri = "tcp://%s:%s" % (salt.utils.network.ip_bracket(opts["interface"]), opts["ret_port"])
        with salt.channel.client.ReqChannel.factory(opts, crypt="clear", master_uri=uri) as channel:
            reply = channel.send({"cmd": "ping"}, timeout=max(0.5, seconds_left(request) - 0.3))
        if "cluster_retry" in str(reply):
            raise Refusal("unreachable", NOT_IN_CLUSTER)
        if not isinstance(reply, dict) or reply.get("cmd") != "ping":
            raise Refusal("unreachable", "the master sent no sensible answer to a ping: %r" % (reply,))

    def op_health(self, request):
        """Ping the master, and return its version, settings and key count."""
        self._ping_master(request)
        opts = self.config.opts
        return {"salt": salt.version.__version__, "filtered": bool(opts.get("zmq_filtering")), "bus": self.bus.up,
                "job_cache": bool(opts.get("job_cache", True)), "data_cache": bool(opts.get("minion_data_cache", True)),
                "pillar_cache": bool(opts.get("pillar_cache")), "syndics": bool(opts.get("order_masters")),
                "keys": len(self.config.get(new_matcher)._pki_minions())}


def cache_status(cache, minion):
    """Say what a master's cache lacks for a minion. Salt 3008 ignores the entries of earlier versions."""
    if int(salt.version.__version__[:4]) < 3008:
        data = cache.fetch("minions/" + minion, "data") or {}
        has_grains, pillar = bool(data.get("grains")), data.get("pillar")
    else:
        has_grains = cache.contains("grains", minion)
        pillar = cache.fetch("pillar", minion) if cache.contains("pillar", minion) else None
    return {"blank": not has_grains, "no_pillar": has_grains and (pillar is None or "_errors" in pillar)}


def expand_nodegroups(terms, nodegroups):
    """Replace the nodegroups among the terms of a compound expression as Salt does. Return [] if that fails."""
    words = []
    for term in terms:
        words += salt.utils.minions.nodegroup_comp(term[2:], nodegroups) or [""] if term.startswith("N@") else [term]
    is_plain = all(isinstance(w, str) and w.split() == [w] and not w.startswith(("N@", "R@")) for w in words)
    return words if is_plain else []


def salt_target(target_type, text):
    """Convert the strings of an expression to Salt's format: a list for IDs or compound words, and else one string."""
    return text if target_type == "list" or len(text) > 1 else text[0]


def seconds_left(request):
    """Return the number of seconds until a request expires."""
    return request["expires"] - time.clock_gettime(CLOCK_BOOTTIME)


def check_not_expired(request):
    """Raise an error if the request has expired."""
    if seconds_left(request) <= 0:
        raise Refusal("unreachable", "the request expired while it was queued")


def classify_error(err):
    """Return the error class for an exception that Salt raised without publishing anything."""
    ex = salt.exceptions
    if isinstance(err, (ex.AuthenticationError, ex.AuthorizationError, ex.EauthAuthenticationError, PermissionError)):
        return "denied"
    if isinstance(err, ex.SaltInvocationError):
        return "expression"
    if isinstance(err, (ex.SaltReqTimeoutError, ex.SaltClientError, ConnectionError)):
        return "unreachable"
    return "failed"


class EventBusListener(threading.Thread):
    """Forwards returns from the master's event bus to the node. Salt's subscriber needs a thread of its own.

    A subscriber that has lost its master looks the same as a quiet bus. So the listener sends its own heartbeat events,
    and subscribes again if no event arrives for BUS_TIMEOUT.
    """

    def __init__(self, config, writer):
        super().__init__(name="bus", daemon=True)
        self.config, self.writer, self.up = config, writer, False
        self._tracked, self._lock = collections.OrderedDict(), threading.Lock()

    def track(self, jid, max_bytes):
        """Start forwarding the returns of a job, with each string truncated to max_bytes."""
        with self._lock:
            self._tracked[jid] = max_bytes
            self._tracked.move_to_end(jid)
            while len(self._tracked) > MAX_TRACKED_JOBS:
                self._tracked.popitem(last=False)

    def run(self):
        while True:
            try:
                self._listen()
            except (Exception, SystemExit) as err:  # Salt can raise any exception when the master stops
                log.debug("bus: %s", err)
            self._report_state(False)
            time.sleep(1)

    def _report_state(self, up):
        if up != self.up:
            self.up = up
            self.writer.send(event="bus", up=up)

    def _listen(self):
        opts = self.config.get(dict)
        tag = "saltpeter/bridge/%d" % os.getpid()
        with salt.utils.event.get_event("master", sock_dir=opts["sock_dir"], opts=opts, listen=True) as events:
            last_sent, last_received = 0.0, time.monotonic()
            while time.monotonic() - last_received < BUS_TIMEOUT:
                if time.monotonic() - last_sent > (HEARTBEAT_INTERVAL if self.up else 1):
                    last_sent = time.monotonic()
                    events.fire_event({"at": time.time()}, tag)
                event = events.get_event(wait=1, full=True)
                if event is None:
                    continue
                last_received = time.monotonic()
                if event["tag"] == tag:
                    self._report_state(True)
                elif "/ret/" in event["tag"]:
                    self._forward_return(event["data"])

    def _forward_return(self, data):
        jid, minion = str(data.get("jid", "")), data.get("id")
        with self._lock:
            max_bytes = self._tracked.get(jid)
        if not max_bytes or not minion or (_is_trimmed(data.get("return")) and self.config.opts.get("job_cache", True)):
            return  # the node looks up a trimmed return in the job cache instead
        self.writer.send(event="return", jid=jid, **_format_return(minion, data, max_bytes))


def serve(bridge):
    """Dispatch requests to worker threads until stdin is closed. The "" queue takes all requests that read files."""
    queues = {"publish": queue.Queue(), "health": queue.Queue(), "": queue.Queue()}
    for op, count in (("publish", PUBLISH_THREADS), ("health", 1), ("", READ_THREADS)):
        for _ in range(count):
            threading.Thread(target=_run_worker, args=(bridge, queues[op]), daemon=True).start()
    for line in sys.stdin:
        request = json.loads(line)
        queues.get(request["op"], queues[""]).put(request)


def _run_worker(bridge, requests):
    while True:
        bridge.handle(requests.get())


def main():
    writer, log_handler = MessageWriter(), LogHandler()
    logging.getLogger().addHandler(log_handler)
    logging.getLogger().setLevel(logging.WARNING)
    try:
        import_salt()
        config = Config(sys.argv[1])
        bus = EventBusListener(config, writer)
        writer.send(event="hello", protocol=PROTOCOL, salt=salt.version.__version__, pid=os.getpid(),
                    host=socket.gethostname())
    except Exception as err:    # report any failure, so that the node can show the reason
        writer.send(event="fatal", error="%s: %s" % (type(err).__name__, err))
        return
    bus.start()
    try:
        serve(Bridge(config, writer, log_handler, bus))
    except BaseException:   # the node reports the last line
        traceback.print_exc()
        os._exit(1)
    finally:
        os._exit(0)     # don't wait for threads, which may be blocked on a dead master


def import_salt():
    """Import Salt. This is not done at the top of the file, because it is slow and main must report a failure."""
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

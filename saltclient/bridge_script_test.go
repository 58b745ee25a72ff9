package saltclient

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// startBridgeWithFakeSalt runs the real bridge.py on top of a fake Salt. patch is Python code that customizes the fake.
func startBridgeWithFakeSalt(t *testing.T, patch string) *Bridge {
	t.Helper()
	fakeSalt, err := os.ReadFile("testdata/fake_salt.py")
	if err != nil {
		t.Fatal(err)
	}
	return startBridge(t, string(fakeSalt)+patch+"\n"+bridgeScript, nil)
}

func TestEverySaltPythonRunsBridge(t *testing.T) {
	testenv.ForEachSaltPython(t, func(t *testing.T, python string) {
		out, err := exec.Command(os.Args[0], "-test.v", "-test.run=^TestBridge", "-python", python).CombinedOutput()

		if err != nil || !strings.Contains(string(out), "--- PASS: TestBridgeTruncatesReturns") {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

func TestBridgeNamesExceptionThatEndsIt(t *testing.T) {
	tests := []struct{ name, patch, want string }{
		{
			name: "after its greeting",
			patch: "class Queue(queue.Queue):\n    def __init__(self): raise LookupError('no queues')\n" +
				"queue.Queue = Queue",
			want: "exit status 1, after it printed: LookupError: no queues",
		},
		{
			name:  "Salt exits in a request",
			patch: "CkMinions.check_minions = lambda *_: sys.exit('bad configuration')",
			want:  "SystemExit: bad configuration",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			b := startBridgeWithFakeSalt(t, test.patch)

			// A call either meets the process as it exits, or ends while it waits for the next one.
			timeout := 50 * time.Millisecond
			await.NoError(t, test.want, func() error {
				_, err := b.Resolve(timeoutContext(t, timeout), allMinions)
				if strings.Contains(fmt.Sprint(err), test.want) {
					return nil
				}
				timeout += timeout / 4 // on a busy host, every short request may expire in the queue
				return fmt.Errorf("Resolve = %v", err)
			})
		})
	}
}

// Salt 3006 generates a new key for local users every time the master starts.
func TestBridgePublishAfterMasterRestart(t *testing.T) {
	b := startBridgeWithFakeSalt(t, "")
	for _, key := range []string{"first", "second"} {
		waitForBridgeStart(t, b)
		if err := os.WriteFile(filepath.Join(b.opts.ConfigDir, "key"), []byte(key), 0o600); err != nil {
			t.Fatal(err)
		}
		for i := range 20 { // enough calls to use every publisher thread
			p := &Publication{ID: model.LaunchID(i), Target: allMinions, Function: "test.ping"}
			if got, err := b.Publish(await.Context(t), p); err != nil || len(got) != 3 {
				t.Fatalf("publish %d with the %s key = %v, %v, want 3 minions", i, key, got, err)
			}
		}
	}
}

// Returns are truncated to Publication.OutputLimit, whether they come from the event bus or the job cache. If
// OutputLimit is 0, the bridge forwards no return.
func TestBridgeTruncatesReturns(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
def run_job(minion, arg): return {"pid": 1, "retcode": 0, "stdout": "äöü" * 10, "stderr": ""}
def bus_event(minion, data): return data if minion != "m2" else None
`)
	waitForBridgeStart(t, b)
	p := &Publication{ID: 7, Target: listExpr("m1", "m2", "m3"), Function: "cmd.run_all", OutputLimit: 9}
	if _, err := b.Publish(await.Context(t), p); err != nil {
		t.Fatal(err)
	}
	want := Return{Success: true, Stdout: "äöüä", OmittedBytes: 52}
	var got []Return
	await.True(t, "both returns", func() bool {
		var err error
		if got, err = b.Returns(await.Context(t), p.ID, []string{"m2", "m1"}, p.OutputLimit); err != nil {
			t.Fatal(err)
		}
		return len(got) >= 2
	})
	for i, minion := range []string{"m1", "m2"} {
		want.Minion = minion
		if got[i] != want {
			t.Errorf("got %+v, want %+v", got[i], want)
		}
	}
	noOutput := &Publication{ID: 8, Target: allMinions, Function: "cmd.run_all"}
	if _, err := b.Publish(await.Context(t), noOutput); err != nil {
		t.Fatal(err)
	}
	// Once the ping reply has arrived, all earlier events have too.
	if err := b.Ping(await.Context(t), Ping{Minions: []string{"m1"}}, func(string) {}); err != nil {
		t.Fatal(err)
	}
	if got := b.returns.returnsForMinions(noOutput.ID.String(), []string{"m1", "m3"}); len(got) > 0 {
		t.Errorf("returns = %+v, want none when no output was requested", got)
	}
}

// In events, Salt replaces long strings with VALUE_TRIMMED. The bridge must read the full return from the job cache.
func TestBridgeIgnoresTrimmedReturnEvent(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
def run_job(minion, arg): return {"pid": 1, "retcode": 0, "stdout": "whole", "stderr": ""}
def bus_event(minion, data):
    is_ping = not data["jid"].startswith("1970")
    return data if is_ping else dict(data, **{"return": dict(data["return"], stdout="VALUE_TRIMMED")})
`)
	waitForBridgeStart(t, b)
	p := &Publication{ID: 7, Target: listExpr("m1"), Function: "cmd.run_all", OutputLimit: 9}
	if _, err := b.Publish(await.Context(t), p); err != nil {
		t.Fatal(err)
	}
	// The trimmed event arrives before the ping reply.
	if err := b.Ping(await.Context(t), Ping{Minions: []string{"m1"}}, func(string) {}); err != nil {
		t.Fatal(err)
	}
	if got, err := b.Returns(await.Context(t), p.ID, []string{"m1"}, p.OutputLimit); err != nil ||
		len(got) != 1 || got[0].Stdout != "whole" {
		t.Errorf("Returns = %+v, %v, want one with stdout \"whole\"", got, err)
	}
}

// Salt 3008 adds the resources that minions manage to the matches of a glob, or logs an error if it can't.
func TestBridgeResolveExcludesResources(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
import logging
class CkMinions(CkMinions):
    def check_minions(self, expr, tgt_type):
        got = super().check_minions(expr, tgt_type)
        got["minions"] = self._augment_with_resources(got["minions"])
        return got
    def _augment_with_resources(self, minion_ids):
        logging.getLogger("salt.utils.minions").error("Failed to load resources for minion m3")
        return minion_ids + ["switch-1"]
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
`)
	if got, err := b.Resolve(await.Context(t), allMinions); err != nil ||
		!slices.Equal(got.Minions, []string{"m1", "m2", "m3"}) {
		t.Errorf("Resolve = %+v, %v, want m1, m2 and m3", got, err)
	}
}

// Salt's range matcher returns a list, although the rest of its matching code expects a dict.
func TestBridgeResolveRange(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
class CkMinions(CkMinions):
    def check_minions(self, expr, tgt_type):
        got = self._check_range_minions(expr, True) if tgt_type == "range" else super().check_minions(expr, tgt_type)
        return {"minions": got["minions"], "missing": got["missing"]}
    def _check_range_minions(self, expr, greedy): return ["m1", "unknown"]
    def _check_list_minions(self, expr, greedy): return super().check_minions(expr, "list")
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
`)
	if got, err := b.Resolve(await.Context(t), newExpr("range", "%web")); err != nil ||
		!slices.Equal(got.Minions, []string{"m1"}) || len(got.Missing) > 0 {
		t.Errorf("Resolve = %+v, %v, want m1 and none missing", got, err)
	}
}

// Salt 3008 reads every key to list the keys. The bridge repeats that only after a key is accepted or deleted.
func TestBridgeCachesKeyList(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
class Key:
    reads = 0
    def list_keys(self):
        Key.reads += 1
        return {"minions": os.listdir(config_dir + "/minions")}
class CkMinions(CkMinions):
    def __init__(self, opts): self.key = Key()
    def check_minions(self, expr, tgt_type):
        return {"minions": self.key.list_keys()["minions"] + ["read %d" % Key.reads]}
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
os.makedirs(config_dir + "/minions/m1")
os.utime(config_dir + "/minions", (1e9, 1e9))
`)
	assertMatches := func(want ...string) {
		t.Helper()
		for range 20 { // enough calls to use every thread
			got, err := b.Resolve(await.Context(t), allMinions)
			if err != nil {
				t.Fatal(err)
			}
			assertStrings(t, "matched", got.Minions, want...)
		}
	}
	assertMatches("m1", "read 1")
	dir := filepath.Join(b.opts.ConfigDir, "minions")
	err := errors.Join(
		os.Mkdir(filepath.Join(dir, "m2"), 0o755),
		os.Chtimes(dir, time.Time{}, time.Unix(1_100_000_000, 0)),
	)
	if err != nil {
		t.Fatal(err)
	}
	assertMatches("m1", "m2", "read 2")
}

// Salt reads the data of all minions for each term of an expression. The bridge caches that data across requests until
// the files change.
func TestBridgeCachesMinionData(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
import json
class Cache:
    def fetch(self, bank, key):
        with open(config_dir + "/reads", "a") as f: f.write(".")
        with open("%s/%s/%s.p" % (config_dir, bank, key)) as f: return json.load(f)
class CkMinions(CkMinions):
    def __init__(self, opts): self.cache = Cache()
    def check_minions(self, expr, tgt_type):
        got = set(os.listdir(config_dir + "/minions"))
        for word in expr.split(" and "):
            got &= self._check_cache_minions(word[2:], ":", True, "grains")
        return {"minions": got}
    def _check_cache_minions(self, expr, delimiter, greedy, search_type):
        key, value = expr.split(delimiter)
        minions = os.listdir(config_dir + "/minions")
        entries = ((m, self.cache.fetch("minions/" + m, "data")[search_type]) for m in minions)
        return {m for m, data in entries if value in (data.values() if key == "*" else [data.get(key)])}
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), cache="localfs")
`)
	waitForBridgeStart(t, b)
	writeGrains := func(i int, role string) {
		dir := filepath.Join(b.opts.ConfigDir, "minions", fmt.Sprintf("m%02d", i))
		text := fmt.Sprintf(`{"grains": {"n": "%d", "odd": "%d", "role": %q}, "pillar": {}}`, i, i%2, role)
		err := errors.Join(
			os.MkdirAll(dir, 0o755),
			os.WriteFile(filepath.Join(dir, "new"), []byte(text), 0o600),
			os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "data.p")),
		)
		if err != nil {
			t.Fatal(err)
		}
	}
	const minions = 50
	for i := range minions {
		writeGrains(i, "web")
	}
	assertMatchCount := func(text string, want int) {
		if got, err := b.Resolve(await.Context(t), newExpr("compound", text)); err != nil ||
			len(got.Minions) != want {
			t.Errorf("%s: matched %d minions, %v, want %d", text, len(got.Minions), err, want)
		}
	}
	assertMaxReads := func(maxReads int) {
		t.Helper()
		if text, err := os.ReadFile(filepath.Join(b.opts.ConfigDir, "reads")); err != nil || len(text) > maxReads {
			t.Errorf("%d reads, want at most %d, %v", len(text), maxReads, err)
		}
	}
	var wg sync.WaitGroup
	for i := range 10 {
		wg.Go(func() { assertMatchCount(fmt.Sprintf("G@role:web and G@odd:1 and G@n:%d", i), i%2) })
	}
	wg.Wait()
	assertMaxReads(minions)
	writeGrains(1, "db")
	assertMatchCount("G@role:web and G@odd:1", minions/2-1)
	assertMaxReads(minions + 1)
	assertMatchCount("G@*:db", 1) // a wildcard key bypasses the cache
	assertMaxReads(2*minions + 1)
}

// The bridge must not publish if creating Salt's client took until after the publication's deadline.
func TestBridgeChecksDeadlineJustBeforePublish(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
import time
class LocalClient(LocalClient):
    def __init__(self, mopts):
        super().__init__(mopts)
        time.sleep(0.4)
    _LocalClient__read_master_key = lambda self: local_user_key()
salt = sys.modules["salt"]
salt.client.LocalClient = LocalClient
`)
	waitForBridgeStart(t, b)
	p := &Publication{
		ID: 7, Target: allMinions, Function: "cmd.run_all", OutputLimit: 9,
		Deadline: time.Now().Add(300 * time.Millisecond),
	}
	if got, err := b.Publish(await.Context(t), p); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Publish = %v, %v, want ErrUnreachable", got, err)
	}
	if got, err := b.Returns(await.Context(t), p.ID, []string{"m1"}, p.OutputLimit); err != nil ||
		len(got) > 0 {
		t.Errorf("Returns = %+v, %v, want none because nothing was published", got, err)
	}
}

// Without minion_data_cache, every minion matches grain and pillar targets, so the operator must be warned.
func TestBridgeHealthReportsDisabledDataCache(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
class ReqChannel:
    factory = classmethod(lambda cls, *_, **__: cls())
    def __enter__(self): return self
    def __exit__(self, *_): pass
    def send(self, load, timeout): return load
salt = sys.modules["salt"]
salt.channel.client.ReqChannel = ReqChannel
salt.utils.network.ip_bracket = str
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), interface="", ret_port=1, minion_data_cache=False)
`)
	waitForBridgeStart(t, b)
	if h, err := b.Health(await.Context(t)); err != nil || h.Warnings != noDataCacheNote || h.Minions != 3 {
		t.Errorf("Health = %+v, %v, want 3 minions and noDataCacheNote", h, err)
	}
}

// A master that has not joined its Salt cluster yet rejects all requests, so it has certainly published nothing.
func TestBridgeMasterNotInSaltCluster(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
retry_response = {"enc": "clear", "load": {"ret": False, "cluster_retry": True}}
LocalClient.pub = lambda self, *_, **__: {"jid": retry_response["load"]["jid"]}
class ReqChannel:
    factory = classmethod(lambda cls, *_, **__: cls())
    def __enter__(self): return self
    def __exit__(self, *_): pass
    def send(self, load, timeout): return retry_response
salt = sys.modules["salt"]
salt.channel.client.ReqChannel = ReqChannel
salt.utils.network.ip_bracket = str
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), interface="", ret_port=1)
`)
	_, publishErr := b.Publish(await.Context(t), &Publication{
		ID: 7, Target: allMinions, Function: "cmd.run_all",
	})
	_, healthErr := b.Health(await.Context(t))
	for _, err := range []error{publishErr, healthErr} {
		if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "until it has joined its master cluster") {
			t.Error(err)
		}
	}
}

// The key status comes from the master's files, or from the key cache that Salt 3008 can use instead.
func TestBridgeKeyStatuses(t *testing.T) {
	patch := `
class Cache:
    def __init__(self, opts=None, driver=None): pass
    def contains(self, bank, key): return (key == "m2" and bank == "grains") or key == "data"
    def fetch(self, bank, key):
        states = {"m1": "accepted", "m2": "accepted", "new": "pending", "bad": "rejected"}
        return ["old key"] * (key == "m2") if bank == "denied_keys" else {"state": states.get(key), "pub": ""}
CkMinions.cache = Cache()
salt = sys.modules["salt"]
salt.cache.Cache = Cache
salt.version.__version__ = "3008.1"
for name in "minions/m1", "minions/m2", "minions_denied/m2", "minions_pre/new", "minions_rejected/bad":
    os.makedirs(config_dir + "/" + name, exist_ok=True)
`
	for name, driver := range map[string]string{"files": "", "3008": `
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), **{"keys.cache_driver": "mmap_key"})
`} {
		b := startBridgeWithFakeSalt(t, patch+driver)
		got, err := b.KeyStatuses(await.Context(t), []string{
			"m1", "m2", "new", "bad", "none", "../master", "",
		})
		want := map[string]KeyStatus{
			"m1": {NoCachedData: true}, "m2": {Denied: true, NoPillar: true},
			"new": {Pending: true}, "bad": {Rejected: true},
		}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: unexpected key statuses: %+v, %v", name, got, err)
		}
	}
}

// The master's configuration can include files from any directory, and the bridge must notice changes to them.
func TestBridgeReloadsIncludedConfig(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
class CkMinions:
    cache = None
    def __init__(self, opts): self.opts = opts
    def check_minions(self, expr, tgt_type): return {"minions": [self.opts["group"]]}
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
master_config = salt.config.master_config
def load_config(file):
    with open(config_dir + "/groups/a") as f: return dict(master_config(file), include="groups/*", group=f.read())
salt.config.master_config = load_config
os.makedirs(config_dir + "/groups")
open(config_dir + "/groups/a", "w").close()
`)
	waitForBridgeStart(t, b)
	if err := os.WriteFile(filepath.Join(b.opts.ConfigDir, "groups", "a"), []byte("m1"), 0o600); err != nil {
		t.Fatal(err)
	}
	// The bridge checks the files once per second.
	await.True(t, "the new nodegroup", func() bool {
		got, err := b.Resolve(await.Context(t), newExpr("nodegroup", "web"))
		if err != nil {
			t.Fatal(err)
		}
		return slices.Equal(got.Minions, []string{"m1"})
	})
}

// Salt modifies the options that it receives. If threads shared them, one would fail while iterating over them.
func TestBridgeCopiesOptionsPerThread(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
def matcher_init(self, opts, init=CkMinions.__init__):
    if "changed" in opts:
        raise RuntimeError("the options are shared")
    init(self, opts)
CkMinions.__init__ = matcher_init
def changing_client(mopts):
    client = LocalClient(dict(mopts))
    mopts["changed"] = True
    return client
sys.modules["salt"].client.LocalClient = changing_client
`)
	waitForBridgeStart(t, b)
	p := &Publication{Target: allMinions, Function: "test.ping"}
	if _, err := b.Publish(await.Context(t), p); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Resolve(await.Context(t), allMinions); err != nil {
		t.Error(err)
	}
}

func TestBridgeSendsNoCommandToStalledMaster(t *testing.T) {
	b := startBridgeWithFakeSalt(t, `
def stall(self, load, timeout): raise SaltReqTimeoutError()
ReqChannel.send = stall
`)
	p := &Publication{ID: 7, Target: allMinions, Function: "cmd.run_all", Deadline: time.Now().Add(await.Limit)}

	got, err := b.Publish(await.Context(t), p)

	if !errors.Is(err, ErrUnreachable) {
		t.Errorf("Publish = %v, %v, want an error that allows another attempt", got, err)
	}
}

package saltclient

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// playSalt runs bridge.py itself over a stand-in for Salt, which a text in Python may change.
func playSalt(t *testing.T, change string) *Bridge {
	t.Helper()
	salt, err := os.ReadFile("testdata/played_salt.py")
	if err != nil {
		t.Fatal(err)
	}
	return startBridge(t, string(salt)+change+"\n"+bridgeProgram, nil)
}

// Salt 3006 makes a new key for local users whenever the master starts.
func TestBridgePublishesAfterTheMasterWasRestarted(t *testing.T) {
	b := playSalt(t, "")
	for _, key := range []string{"first", "second"} {
		started(t, b)
		if err := os.WriteFile(filepath.Join(b.o.Config, "key"), []byte(key), 0o600); err != nil {
			t.Fatal(err)
		}
		for i := range 20 { // through each of its threads
			p := &Publication{ID: saltpeter.LaunchID(i), Target: everyone, Function: "test.ping"}
			if got, err := b.Publish(within(t, 5*time.Second), p); err != nil || len(got) != 3 {
				t.Fatalf("publish %d with the %s key: %v, %v", i, key, got, err)
			}
		}
	}
}

// Of what minions write only as much travels as is wanted, whether the bus or the job cache has it; and nothing of what nobody asks for.
func TestBridgeCutsReturns(t *testing.T) {
	b := playSalt(t, `
def returned(minion, arg): return {"pid": 1, "retcode": 0, "stdout": "äöü" * 10, "stderr": ""}
def heard(minion, data): return data if minion != "m2" else None
`)
	p := &Publication{ID: 7, Target: list("m1", "m2", "m3"), Function: "cmd.run_all", Output: 9}
	if _, err := b.Publish(within(t, patience), p); err != nil {
		t.Fatal(err)
	}
	want := Return{Success: true, Stdout: "äöüä", LeftOut: 52}
	for ctx := within(t, patience); ; {
		got, err := b.Returns(ctx, p.ID, []string{"m2", "m1"}, p.Output)
		if err != nil {
			t.Fatal(err)
		}
		if len(got) < 2 {
			time.Sleep(5 * time.Millisecond)
			continue
		}
		for i, minion := range []string{"m1", "m2"} {
			if want.Minion = minion; got[i] != want {
				t.Errorf("got %+v, want %+v", got[i], want)
			}
		}
		break
	}
	unasked := &Publication{ID: 8, Target: everyone, Function: "cmd.run_all"}
	if _, err := b.Publish(within(t, patience), unasked); err != nil {
		t.Fatal(err)
	}
	if err := b.Ping(within(t, patience), Ping{Minions: []string{"m1"}}, func(string) {}); err != nil { // what came before its answer is there
		t.Fatal(err)
	}
	if got := b.returns.list(unasked.ID.String(), []string{"m1", "m3"}); len(got) > 0 {
		t.Errorf("passed on, though nobody asks for it: %+v", got)
	}
}

// Salt puts a word in the place of texts that are too long for an event. The job cache has them.
func TestBridgeTakesNoTrimmedReturn(t *testing.T) {
	b := playSalt(t, `
def returned(minion, arg): return {"pid": 1, "retcode": 0, "stdout": "whole", "stderr": ""}
def heard(minion, data):
    ping = "_" in data["jid"]
    return data if ping else dict(data, **{"return": dict(data["return"], stdout="VALUE_TRIMMED")})
`)
	p := &Publication{ID: 7, Target: list("m1"), Function: "cmd.run_all", Output: 9}
	if _, err := b.Publish(within(t, patience), p); err != nil {
		t.Fatal(err)
	}
	if err := b.Ping(within(t, patience), Ping{Minions: []string{"m1"}}, func(string) {}); err != nil { // the event was before its answer
		t.Fatal(err)
	}
	if got, err := b.Returns(within(t, patience), p.ID, []string{"m1"}, p.Output); err != nil || len(got) != 1 || got[0].Stdout != "whole" {
		t.Errorf("got %+v, %v", got, err)
	}
}

// Salt 3008 adds to what a glob matches the resources that minions manage, or says in its log that it can't.
func TestBridgeMatchesMinionsAlone(t *testing.T) {
	b := playSalt(t, `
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
	if got, err := b.Resolve(within(t, patience), everyone); err != nil || !slices.Equal(got.Minions, []string{"m1", "m2", "m3"}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// What a range server gives is a list, where the rest of Salt's matching wants another answer.
func TestBridgeMatchesARange(t *testing.T) {
	b := playSalt(t, `
class CkMinions(CkMinions):
    def check_minions(self, expr, tgt_type):
        got = self._check_range_minions(expr, True) if tgt_type == "range" else super().check_minions(expr, tgt_type)
        return {"minions": got["minions"], "missing": got["missing"]}
    def _check_range_minions(self, expr, greedy): return ["m1", "unknown"]
    def _check_list_minions(self, expr, greedy): return super().check_minions(expr, "list")
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
`)
	if got, err := b.Resolve(within(t, patience), one("range", "%web")); err != nil || !slices.Equal(got.Minions, []string{"m1"}) || len(got.Missing) > 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

// Salt 3008 reads every key to list them. That is done once, and again when one was accepted or deleted.
func TestBridgeListsKeysOnce(t *testing.T) {
	b := playSalt(t, `
class Key:
    reads = 0
    def list_keys(self):
        Key.reads += 1
        return {"minions": os.listdir(conf + "/minions")}
class CkMinions(CkMinions):
    def __init__(self, opts): self.key = Key()
    def check_minions(self, expr, tgt_type): return {"minions": self.key.list_keys()["minions"] + ["read %d" % Key.reads]}
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
os.makedirs(conf + "/minions/m1")
os.utime(conf + "/minions", (1e9, 1e9))
`)
	matched := func(want ...string) {
		t.Helper()
		for range 20 { // by each thread
			got, err := b.Resolve(within(t, patience), everyone)
			if err != nil {
				t.Fatal(err)
			}
			expect(t, "matched", got.Minions, want...)
		}
	}
	matched("m1", "read 1")
	dir := filepath.Join(b.o.Config, "minions")
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "m2"), 0o755), os.Chtimes(dir, time.Time{}, time.Unix(1_100_000_000, 0))); err != nil {
		t.Fatal(err)
	}
	matched("m1", "m2", "read 2")
}

// Salt reads the data of all minions for each word of an expression. Whoever asks finds what was read for others, until it changes.
func TestBridgeReadsMinionsDataOnce(t *testing.T) {
	b := playSalt(t, `
import json
class Cache:
    def fetch(self, bank, key):
        with open(conf + "/reads", "a") as f: f.write(".")
        with open("%s/%s/%s.p" % (conf, bank, key)) as f: return json.load(f)
class CkMinions(CkMinions):
    def __init__(self, opts): self.cache = Cache()
    def check_minions(self, expr, tgt_type):
        got = set(os.listdir(conf + "/minions"))
        for word in expr.split(" and "):
            got &= self._check_cache_minions(word[2:], ":", True, "grains")
        return {"minions": got}
    def _check_cache_minions(self, expr, delimiter, greedy, search_type):
        key, value = expr.split(delimiter)
        all = ((m, self.cache.fetch("minions/" + m, "data")[search_type]) for m in os.listdir(conf + "/minions"))
        return {m for m, data in all if value in (data.values() if key == "*" else [data.get(key)])}
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), cache="localfs")
`)
	started(t, b)
	write := func(i int, role string) {
		dir := filepath.Join(b.o.Config, "minions", fmt.Sprintf("m%02d", i))
		text := fmt.Sprintf(`{"grains": {"n": "%d", "odd": "%d", "role": %q}, "pillar": {}}`, i, i%2, role)
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "new"), []byte(text), 0o600), os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "data.p"))); err != nil {
			t.Fatal(err)
		}
	}
	const minions = 50
	for i := range minions {
		write(i, "web")
	}
	ask := func(text string, want int) {
		if got, err := b.Resolve(within(t, 20*time.Second), one("compound", text)); err != nil || len(got.Minions) != want {
			t.Errorf("%s: %d, %v, want %d", text, len(got.Minions), err, want)
		}
	}
	reads := func(most int) {
		t.Helper()
		if text, err := os.ReadFile(filepath.Join(b.o.Config, "reads")); err != nil || len(text) > most {
			t.Errorf("%d reads, want at most %d, %v", len(text), most, err)
		}
	}
	var g sync.WaitGroup
	for i := range 10 {
		g.Go(func() { ask(fmt.Sprintf("G@role:web and G@odd:1 and G@n:%d", i), i%2) })
	}
	g.Wait()
	reads(minions)
	write(1, "db")
	ask("G@role:web and G@odd:1", minions/2-1)
	reads(minions + 1)
	ask("G@*:db", 1) // needs all that there is
	reads(2*minions + 1)
}

// What is to be published soon or never isn't when Salt's client was there too late.
func TestBridgeLooksAtTheTimeLast(t *testing.T) {
	b := playSalt(t, `
import time
class LocalClient(LocalClient):
    def __init__(self, mopts):
        super().__init__(mopts)
        time.sleep(0.4)
    _LocalClient__read_master_key = lambda self: key()
salt = sys.modules["salt"]
salt.client.LocalClient = LocalClient
`)
	started(t, b)
	p := &Publication{ID: 7, Target: everyone, Function: "cmd.run_all", Output: 9, Deadline: time.Now().Add(300 * time.Millisecond)}
	if got, err := b.Publish(within(t, patience), p); !errors.Is(err, ErrUnreachable) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := b.Returns(within(t, patience), p.ID, []string{"m1"}, p.Output); err != nil || len(got) > 0 {
		t.Errorf("it was published: %+v, %v", got, err)
	}
}

// A master that remembers nothing of its minions takes them all for matched: an operator should know.
func TestBridgeSaysThatTheMasterRemembersNothing(t *testing.T) {
	b := playSalt(t, `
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
	if h, err := b.Health(within(t, patience)); err != nil || h.Notes != noDataCache || h.Minions != 3 {
		t.Errorf("%+v, %v", h, err)
	}
}

// A master that its cluster has not taken in answers nothing: what was to be published certainly was not.
func TestBridgeOnAMasterOutsideItsCluster(t *testing.T) {
	b := playSalt(t, `
refusal = {"enc": "clear", "load": {"ret": False, "cluster_retry": True}}
LocalClient.pub = lambda self, *_, **__: {"jid": refusal["load"]["jid"]}
class ReqChannel:
    factory = classmethod(lambda cls, *_, **__: cls())
    def __enter__(self): return self
    def __exit__(self, *_): pass
    def send(self, load, timeout): return refusal
salt = sys.modules["salt"]
salt.channel.client.ReqChannel = ReqChannel
salt.utils.network.ip_bracket = str
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), interface="", ret_port=1)
`)
	_, published := b.Publish(within(t, patience), &Publication{ID: 7, Target: everyone, Function: "cmd.run_all"})
	_, health := b.Health(within(t, patience))
	for _, err := range []error{published, health} {
		if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "until the other masters of its cluster") {
			t.Error(err)
		}
	}
}

// What is remarkable about minions comes from the master's files, or from where 3008 may keep keys.
func TestBridgeTellsHowMinionsStand(t *testing.T) {
	change := `
class Cache:
    def __init__(self, opts=None, driver=None): pass
    def contains(self, bank, key): return key == "m2" and bank == "grains"
    def fetch(self, bank, key):
        states = {"m1": "accepted", "m2": "accepted", "new": "pending", "bad": "rejected"}
        return ["old key"] * (key == "m2") if bank == "denied_keys" else {"state": states.get(key), "pub": ""}
CkMinions.cache = Cache()
salt = sys.modules["salt"]
salt.cache.Cache = Cache
for name in "minions/m1", "minions/m2", "minions_denied/m2", "minions_pre/new", "minions_rejected/bad":
    os.makedirs(conf + "/" + name, exist_ok=True)
`
	for name, driver := range map[string]string{"files": "", "3008": `
master_config = salt.config.master_config
salt.config.master_config = lambda file: dict(master_config(file), **{"keys.cache_driver": "mmap_key"})
`} {
		b := playSalt(t, change+driver)
		got, err := b.Standings(within(t, patience), []string{"m1", "m2", "new", "bad", "none", "../master", ""})
		want := map[string]KeyStatus{"m1": {Blank: true}, "m2": {Denied: true}, "new": {Pending: true}, "bad": {Rejected: true}}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// What a master's configuration includes may lie anywhere, and counts as soon as it is written.
func TestBridgeSeesIncludedFiles(t *testing.T) {
	b := playSalt(t, `
class CkMinions:
    cache = None
    def __init__(self, opts): self.opts = opts
    def check_minions(self, expr, tgt_type): return {"minions": [self.opts["group"]]}
salt = sys.modules["salt"]
salt.utils.minions.CkMinions = CkMinions
master_config = salt.config.master_config
def read(file):
    with open(conf + "/groups/a") as f: return dict(master_config(file), include="groups/*", group=f.read())
salt.config.master_config = read
os.makedirs(conf + "/groups")
open(conf + "/groups/a", "w").close()
`)
	started(t, b)
	if err := os.WriteFile(filepath.Join(b.o.Config, "groups", "a"), []byte("m1"), 0o600); err != nil {
		t.Fatal(err)
	}
	for ctx := within(t, patience); ; time.Sleep(20 * time.Millisecond) { // it looks once a second
		got, err := b.Resolve(ctx, one("nodegroup", "web"))
		if err != nil {
			t.Fatal(err)
		}
		if slices.Equal(got.Minions, []string{"m1"}) {
			return
		}
	}
}

// Salt changes the options that it is given. If threads shared them, one would fail while iterating over them.
func TestBridgeGivesEachThreadItsOwnOptions(t *testing.T) {
	b := playSalt(t, `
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
	started(t, b)
	if _, err := b.Publish(within(t, patience), &Publication{Target: everyone, Function: "test.ping"}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Resolve(within(t, patience), everyone); err != nil {
		t.Error(err)
	}
}

package doctor

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
)

const (
	// pingLimit is how long machines have to answer a ping.
	pingLimit = 6 * time.Second
	// askLimit is how long they have to answer the question about their wrapper.
	askLimit = 14 * time.Second
	// machineClock is how far a machine's clock may be off before it is worth a warning; nothing but times in its own logs is
	// wrong by it.
	machineClock = 5 * time.Second
	// maxWords is how much is shown of what Salt or a wrapper said. Some versions of Salt put a minion's whole environment after
	// the command that could not be run, which is longer than this.
	maxWords = 160
)

// machineJudge makes checks of what was found about one machine.
type machineJudge struct {
	f     *findings
	m     *minion
	path  string    // of the wrapper that was asked
	began time.Time // by the node's wall clock, when it was asked
	byKey bool      // machines prove themselves by their keys
	// played says that this host plays the machine, and Salt has no part in it.
	played bool
}

func (j *machineJudge) add(level, check, hint, format string, args ...any) {
	j.f.AddMachine(level, check, j.m.ID, hint, format, args...)
}

// salt quotes a target for a command line that a person copies.
func (j *machineJudge) salt(rest string) string {
	return "salt '" + strings.ReplaceAll(j.m.ID, "'", `'\''`) + "' " + rest
}

// saltKey is a command for the machine's key.
func (j *machineJudge) saltKey(do string) string {
	return "salt-key " + do + " '" + strings.ReplaceAll(j.m.ID, "'", `'\''`) + "'"
}

// install says how a machine gets its wrapper.
func (j *machineJudge) install() string {
	if j.played {
		return "install this release's sp_wrapper there"
	}
	return j.salt("state.apply saltpeter.wrapper")
}

// minion judges what was found about one machine, step by step, as long as there is something to say. Path is that of the wrapper that
// was asked, and began when, by this node's clock; byKey says that machines prove themselves by their keys.
func (f *findings) minion(m *minion, path string, began time.Time, byKey bool) {
	j := machineJudge{f: f, m: m, path: path, began: began, byKey: byKey}
	if m.Waits {
		j.add(api.LevelOK, "waiting", "", "a wrapper is waiting there, so commands start without Salt")
	}
	if j.key() && j.ping() && j.returned() {
		j.wrapper()
	}
}

// key judges whether a master knows the machine.
func (j *machineJudge) key() bool {
	m := j.m
	switch {
	case len(m.Keys) > 0:
		j.add(api.LevelOK, "key", "", "accepted on %s", strings.Join(slices.Sorted(maps.Keys(m.Keys)), ", "))
		return true
	case len(m.Failed) > 0:
		j.add(api.LevelFail, "key", "see the findings for the masters", "no master could say whether it has accepted a key: %s", joined(m.Failed))
	case j.standing(pending) != "":
		j.add(api.LevelFail, "key", "accept it: "+j.saltKey("-a"), "no master has accepted a key of minion %s; one waits on %s", m.ID, j.standing(pending))
	case j.standing(rejected) != "":
		j.add(api.LevelFail, "key", "if that was a mistake: "+j.saltKey("-a")+" --include-rejected", "no master has accepted a key of minion %s; one was rejected on %s", m.ID, j.standing(rejected))
	default:
		j.add(api.LevelFail, "key", "is the id right? salt-key -L lists pending keys; accept it on the master: "+j.saltKey("-a"),
			"no master has accepted a key of minion %s", m.ID)
	}
	return false
}

func (j *machineJudge) ping() bool {
	if j.m.Pinged != nil {
		j.add(api.LevelFail, "ping", "see the findings for the masters", "it could not be pinged: %s", health.OneLine(j.m.Pinged))
		return false
	}
	if on := j.standing(denied); !j.m.Up && on != "" {
		j.add(api.LevelFail, "key", "if the host was reinstalled: "+j.saltKey("-d")+", restart salt-minion there, "+j.saltKey("-a")+"; otherwise check that salt-minion is running there",
			"minion %s does not answer, and a new key of that id is denied on %s, where another one is accepted", j.m.ID, on)
		return false
	}
	if !j.m.Up && len(j.m.SameKey) > 0 {
		j.add(api.LevelFail, "ping", "if it was renamed, delete its old key: "+j.saltKey("-d"), "minion %s does not answer, and %s has the same key: both names are one machine", j.m.ID, list(j.m.SameKey))
		return false
	}
	if !j.m.Up && j.m.Unheard != nil {
		why, hint := unheard(j.m.Unheard)
		j.add(api.LevelFail, "ping", hint, "minion %s does not answer test.ping within %s: %s", j.m.ID, pingLimit, why)
		return false
	}
	if !j.m.Up {
		j.add(api.LevelFail, "ping", "is salt-minion running there? systemctl status salt-minion", "minion %s does not answer test.ping within %s", j.m.ID, pingLimit)
		return false
	}
	j.add(api.LevelOK, "ping", "", "answers")
	if on := j.standing(blank); on != "" && !j.remembered() {
		j.add(api.LevelWarn, "data", j.salt("saltutil.refresh_pillar"), "its grains and pillar are not cached on %s, so it receives every job that targets by them", on)
	}
	return true
}

// What may be remarkable in a machine's standing with a master.
var (
	pending  = func(s saltclient.KeyStatus) bool { return s.Pending }
	rejected = func(s saltclient.KeyStatus) bool { return s.Rejected }
	denied   = func(s saltclient.KeyStatus) bool { return s.Denied }
	blank    = func(s saltclient.KeyStatus) bool { return s.Blank }
)

// remembered reports whether a master that has accepted the machine's key has its data, as far as is known. A machine may listen to one of several.
func (j *machineJudge) remembered() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(j.m.Keys)), func(master string) bool { return !j.m.Stands[master].Blank })
}

// standing names the masters with which a machine stands so; empty = with none.
func (j *machineJudge) standing(so func(saltclient.KeyStatus) bool) string {
	var on []string
	for master, s := range j.m.Stands {
		if so(s) {
			on = append(on, master)
		}
	}
	slices.Sort(on)
	return strings.Join(on, ", ")
}

// returned judges whether there is an answer about the wrapper at all.
func (j *machineJudge) returned() bool {
	m := j.m
	switch {
	case m.Asked != nil:
		j.add(api.LevelFail, "wrapper", "see the findings for the masters", "it could not be asked about its wrapper: %s", health.OneLine(m.Asked))
	case m.Reply == nil:
		j.add(api.LevelFail, "wrapper", "a busy minion answers late: try again, or see /var/log/salt/minion there",
			"minion %s answered ping but returned nothing within %s", m.ID, askLimit)
	case m.Reply.Refused != "":
		j.add(api.LevelFail, "wrapper", "the minion must have the execution module cmd, and /bin/sh", "minion %s can't run cmd.run_all: %s", m.ID, words(m.Reply.Refused))
	case m.Reply.Code == saltclient.ExitMissing:
		j.add(api.LevelFail, "wrapper", "install with: "+j.install(), "minion %s answered ping but sp_wrapper is missing (exit 127)", m.ID)
	case m.Reply.Code == saltclient.ExitUnusable && strings.Contains(m.Reply.Stderr, saltclient.IsDirectory):
		j.add(api.LevelFail, "wrapper", "remove it there, then: "+j.install(), "%s on %s is a directory", j.path, m.ID)
	case m.Reply.Code == saltclient.ExitUnusable && strings.Contains(m.Reply.Stderr, saltclient.NoProgram):
		j.add(api.LevelFail, "wrapper", j.install(), "%s on %s has no mode that lets it be executed", j.path, m.ID)
	case m.Reply.Code == saltclient.ExitUnusable:
		j.add(api.LevelFail, "wrapper", "it is for another architecture, or its file system is mounted noexec: "+j.install(), "%s on %s can't be executed (exit 126)", j.path, m.ID)
	default:
		return true
	}
	return false
}

// words gives the beginning of what somebody else said, as one line.
func words(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > maxWords {
		text = strings.ToValidUTF8(text[:maxWords], "") + "…"
	}
	return text
}

// program reads what the wrapper found, and judges its version; it says whether there is more to judge.
func (j *machineJudge) program(c *wire.Checkup) bool {
	if err := json.Unmarshal([]byte(j.m.Reply.Stdout), c); err != nil || c.Version == "" {
		j.add(api.LevelFail, "wrapper", "it is older than this node: "+j.install(), "%s on %s can't check itself (exit %d): %s", j.path, j.m.ID, j.m.Reply.Code,
			words(j.m.Reply.Stdout+" "+j.m.Reply.Stderr))
		return false
	}
	switch own := buildinfo.Version(); {
	case c.Protocol != wire.Version:
		j.add(api.LevelFail, "wrapper", "upgrade both to the same release: "+j.install(), "sp_wrapper %s speaks protocol version %d, the nodes %d", c.Version, c.Protocol, wire.Version)
	case strings.TrimPrefix(c.Version, "v") != own:
		j.add(api.LevelWarn, "wrapper", "finish the upgrade: "+j.install(), "sp_wrapper is %s, the node %s", c.Version, own)
	default:
		j.add(api.LevelOK, "wrapper", "", "sp_wrapper %s at %s", c.Version, cmp.Or(c.Program, j.path))
	}
	return true
}

// wrapper judges what the wrapper found.
func (j *machineJudge) wrapper() {
	var c wire.Checkup
	if !j.program(&c) {
		return
	}
	j.ownKey(c.Key)
	if s := c.State; s != nil && s.Error != "" {
		j.add(api.LevelFail, "state", "make it writable for the minion's user, or set sp_wrapper_state in the minion's configuration", "the wrapper can't write its state to %s: %s", s.Path, s.Error)
	}
	if l := c.Logs; l != nil && l.Error != "" {
		j.add(api.LevelWarn, "logs", "make it writable for the minion's user, or set wrapper_logdir", "jobs run, but their logs can't be written in %s: %s", l.Path, l.Error)
	}
	j.gateways(c.Gateways)
	j.clock(time.UnixMilli(c.Millis))
}

// ownKey judges the key that the machine would prove itself by.
func (j *machineJudge) ownKey(k *wire.KeyCheck) {
	if !j.byKey || k == nil {
		return
	}
	if k.Error != "" {
		j.add(api.LevelFail, "identity", "run the minion as the user who owns its key, or set wrapper_identity: token (spctl help security explains the risk)",
			"the wrapper can't prove which machine it is: %s", k.Error)
		return
	}
	var others []string
	for _, master := range slices.Sorted(maps.Keys(j.m.Keys)) {
		if !isKey(j.m.Keys[master], k.Public) {
			others = append(others, master)
		}
	}
	if len(others) == 0 {
		j.add(api.LevelOK, "identity", "", "its key is the accepted one")
		return
	}
	level := api.LevelWarn
	if len(others) == len(j.m.Keys) {
		level = api.LevelFail
	}
	j.add(level, "identity", "another host has this id, or the key was regenerated: delete it on the master (salt-key -d), restart the minion, accept the new key",
		"the key in %s (SHA-256 %s…) is not the one that %s accepted", k.Path, hex.EncodeToString(k.Public[:min(len(k.Public), 8)]), strings.Join(others, ", "))
}

// isKey reports whether an accepted key (PEM) has that digest.
func isKey(text, digest []byte) bool {
	block, _ := pem.Decode(text)
	if block == nil {
		return false
	}
	sum := sha256.Sum256(block.Bytes)
	return bytes.Equal(sum[:], digest)
}

// dialHints says what to do about a gateway that can't be used.
var dialHints = map[string]string{
	wire.DialHost:    "the machine can't resolve the node's name: give the node an address that it can resolve (--advertise, saltpeter_server_host)",
	wire.DialRefused: "is the node up, and does its wrapper port (8889) listen on that address?",
	wire.DialTimeout: "check that the machine can reach the node's wrapper port (8889): firewall, routes, or a node that hangs",
	wire.DialPin:     "a node with another key file, or of another cluster, answers at that address",
	wire.DialCluster: "a node of another cluster answers at that address",
	wire.DialFailed:  "something other than a Saltpeter node may be listening there",
}

// gateways judges whether the machine reaches nodes: one is enough to start, all are what failing over needs.
func (j *machineJudge) gateways(dialed []wire.DialCheck) {
	reached := 0
	for i := range dialed {
		if dialed[i].Result == wire.DialOK {
			reached++
		}
	}
	level := api.LevelFail
	if reached > 0 {
		level = api.LevelWarn
	}
	for i := range dialed {
		if d := &dialed[i]; d.Result != wire.DialOK {
			j.add(level, "gateway", dialHints[d.Result], "%s does not reach %s: %s after %d ms (%s)", j.m.ID, d.URL, d.Result, d.Millis, words(d.Detail))
		}
	}
	if reached == len(dialed) {
		j.add(api.LevelOK, "gateway", "", "reaches all gateways (%d)", reached)
	}
}

// clock compares the machine's clock, read somewhere between the question and its answer, with the node's.
func (j *machineJudge) clock(at time.Time) {
	off := time.Duration(0)
	if behind := at.Sub(j.began); behind < 0 {
		off = behind
	} else if ahead := at.Sub(j.began.Add(j.m.Reply.After)); ahead > 0 {
		off = ahead
	}
	if off.Abs() > machineClock {
		j.add(api.LevelWarn, "clock", "check NTP there; starts and outcomes do not depend on it", "the clock of %s is %s off the node's", j.m.ID, off.Round(time.Second))
		return
	}
	j.add(api.LevelOK, "clock", "", "agrees with the node's")
}

// minion is what was found about one machine.
type minion struct {
	ID     string
	Keys   map[string][]byte               // accepted ones, by master
	Failed []error                         // why masters could not tell
	Stands map[string]saltclient.KeyStatus // by master
	Up     bool
	// SameKey are other machines whose accepted key is the same, Unheard the master that it listens to if no minion answers through that.
	SameKey []string
	Unheard *saltclient.MasterState
	Waits   bool  // a wrapper waits there for launches
	Pinged  error // why nobody could ping it
	Asked   error // why nobody could ask it about its wrapper
	Reply   *saltclient.Reply
}

// joined gives several errors in one line.
func joined(errs []error) string { return health.OneLine(errors.Join(errs...)) }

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
	// pingTimeout is how long machines have to respond to a ping.
	pingTimeout = 6 * time.Second
	// selfCheckTimeout is how long machines have to return the result of their wrapper's self-check.
	selfCheckTimeout = 14 * time.Second
	// maxMachineClockSkew is how far a machine's clock may be off without a warning. A wrong clock affects only the
	// timestamps in the machine's own logs.
	maxMachineClockSkew = 5 * time.Second
	// maxExcerptBytes limits the length of a message quoted from Salt or a wrapper.
	//
	// The limit also hides the minion's environment. When a command can't be run, some Salt versions print the command
	// and then the environment. The excerpt ends within the command.
	maxExcerptBytes = 160
)

// machineChecker turns the information collected about one machine into checks.
type machineChecker struct {
	findings    *findings
	machine     *machineInfo
	wrapperPath string    // path of the wrapper that ran the self-check
	requestedAt time.Time // when the self-check was requested, by this node's wall clock
	usesKeyAuth bool      // machines authenticate with their Salt keys
	// simulated is set if this host simulates the machine, so that Salt is not involved.
	simulated bool
}

func (c *machineChecker) addFinding(level, check, hint, format string, args ...any) {
	c.findings.AddMachine(level, check, c.machine.ID, hint, format, args...)
}

// saltCommand returns a salt command line that targets the machine, quoted so that a user can paste it into a shell.
func (c *machineChecker) saltCommand(args string) string {
	return "salt '" + strings.ReplaceAll(c.machine.ID, "'", `'\''`) + "' " + args
}

// saltKeyCommand returns a salt-key command line for the machine's key, with the given command-line option.
func (c *machineChecker) saltKeyCommand(option string) string {
	return "salt-key " + option + " '" + strings.ReplaceAll(c.machine.ID, "'", `'\''`) + "'"
}

// installHint returns instructions for installing the wrapper on the machine.
func (c *machineChecker) installHint() string {
	if c.simulated {
		return "install this release's sp_wrapper there"
	}
	return c.saltCommand("state.apply saltpeter.wrapper")
}

// checkMachine adds the findings for one machine. It checks the following in order, and stops at the first failure: a
// Salt master has accepted the machine's key, the machine answers a ping, the wrapper can be run, and the wrapper's
// self-check passes.
//
// wrapperPath is the wrapper binary that was asked for its self-check, and requestedAt is when it was asked.
func (f *findings) checkMachine(m *machineInfo, wrapperPath string, requestedAt time.Time, usesKeyAuth bool) {
	c := machineChecker{
		findings: f, machine: m, wrapperPath: wrapperPath, requestedAt: requestedAt, usesKeyAuth: usesKeyAuth,
	}
	if m.HasStandby {
		c.addFinding(api.LevelOK, "waiting", "", "a wrapper is waiting there, so commands start without Salt")
	}
	if c.checkKeyAccepted() && c.checkPing() && c.checkWrapperRan() {
		c.checkWrapperReport()
	}
}

// checkKeyAccepted adds the key check, and reports whether any master has accepted the machine's key.
func (c *machineChecker) checkKeyAccepted() bool {
	m := c.machine
	switch {
	case len(m.AcceptedKeys) > 0:
		c.addFinding(api.LevelOK, "key", "", "accepted on %s",
			strings.Join(slices.Sorted(maps.Keys(m.AcceptedKeys)), ", "))
		return true
	case len(m.KeyErrs) > 0:
		c.addFinding(api.LevelFail, "key", "see the findings for the masters",
			"failed to get the key status from any master: %s", errorsAsOneLine(m.KeyErrs))
	case c.mastersWithKeyStatus(isPending) != "":
		c.addFinding(api.LevelFail, "key", "accept it: "+c.saltKeyCommand("-a"),
			"no master has accepted a key of minion %s; a key is pending on %s",
			m.ID, c.mastersWithKeyStatus(isPending))
	case c.mastersWithKeyStatus(isRejected) != "":
		c.addFinding(api.LevelFail, "key", "if that was a mistake: "+c.saltKeyCommand("-a")+" --include-rejected",
			"no master has accepted a key of minion %s; one was rejected on %s",
			m.ID, c.mastersWithKeyStatus(isRejected))
	default:
		c.addFinding(api.LevelFail, "key",
			"is the id right? salt-key -L lists pending keys; accept it on the master: "+c.saltKeyCommand("-a"),
			"no master has accepted a key of minion %s", m.ID)
	}
	return false
}

// checkPing adds the ping check, with the likely cause if the ping failed. It reports whether the machine responded.
func (c *machineChecker) checkPing() bool {
	if c.machine.PingErr != nil {
		c.addFinding(api.LevelFail, "ping", "see the findings for the masters", "it could not be pinged: %s",
			health.OneLine(c.machine.PingErr))
		return false
	}
	if masters := c.mastersWithKeyStatus(isDenied); !c.machine.Up && masters != "" {
		c.addFinding(api.LevelFail, "key",
			"if the host was reinstalled: "+c.saltKeyCommand("-d")+", restart salt-minion there, "+
				c.saltKeyCommand("-a")+"; otherwise check that salt-minion is running there",
			"minion %s does not answer, and a new key of that id is denied on %s, where another one is accepted",
			c.machine.ID, masters)
		return false
	}
	if !c.machine.Up && len(c.machine.SameKey) > 0 {
		c.addFinding(api.LevelFail, "ping", "if it was renamed, delete its old key: "+c.saltKeyCommand("-d"),
			"minion %s does not answer, and %s has the same key: both names are one machine",
			c.machine.ID, formatTruncatedList(c.machine.SameKey))
		return false
	}
	if !c.machine.Up && c.machine.SilentMaster != nil {
		reason, hint := explainSilentMaster(c.machine.SilentMaster)
		c.addFinding(api.LevelFail, "ping", hint, "minion %s does not answer test.ping within %s: %s",
			c.machine.ID, pingTimeout, reason)
		return false
	}
	if !c.machine.Up {
		c.addFinding(api.LevelFail, "ping", "is salt-minion running there? systemctl status salt-minion",
			"minion %s does not answer test.ping within %s", c.machine.ID, pingTimeout)
		return false
	}
	c.addFinding(api.LevelOK, "ping", "", "answers")
	if masters := c.mastersWithKeyStatus(lacksCachedData); masters != "" && !c.hasCachedGrainsAndPillar() {
		c.addFinding(api.LevelWarn, "data", c.saltCommand("saltutil.refresh_pillar"),
			"its grains and pillar are not cached on %s, so it receives every job that targets by them", masters)
	}
	return true
}

// These predicates test for unusual states of a machine's key or cached data on one master.
var (
	isPending       = func(s saltclient.KeyStatus) bool { return s.Pending }
	isRejected      = func(s saltclient.KeyStatus) bool { return s.Rejected }
	isDenied        = func(s saltclient.KeyStatus) bool { return s.Denied }
	lacksCachedData = func(s saltclient.KeyStatus) bool { return s.Blank }
)

// hasCachedGrainsAndPillar reports whether a Salt master has cached the machine's grains and pillar, as far as is
// known. Only masters that accepted the machine's key count. One is enough, because the machine need not be connected
// to all.
func (c *machineChecker) hasCachedGrainsAndPillar() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(c.machine.AcceptedKeys)),
		func(master string) bool { return !c.machine.KeyStatus[master].Blank })
}

// mastersWithKeyStatus returns a comma-separated list of the masters on which the machine's key status satisfies the
// predicate. It returns "" if there are none.
func (c *machineChecker) mastersWithKeyStatus(predicate func(saltclient.KeyStatus) bool) string {
	var masters []string
	for master, s := range c.machine.KeyStatus {
		if predicate(s) {
			masters = append(masters, master)
		}
	}
	slices.Sort(masters)
	return strings.Join(masters, ", ")
}

// checkWrapperRan reports whether the wrapper could be executed on the machine. If not, it adds a failed check with the
// reason.
func (c *machineChecker) checkWrapperRan() bool {
	m := c.machine
	switch {
	case m.SelfCheckErr != nil:
		c.addFinding(api.LevelFail, "wrapper", "see the findings for the masters",
			"failed to check its wrapper: %s", health.OneLine(m.SelfCheckErr))
	case m.Reply == nil:
		c.addFinding(api.LevelFail, "wrapper",
			"a busy minion answers late: try again, or see /var/log/salt/minion there",
			"minion %s answered ping but returned nothing within %s", m.ID, selfCheckTimeout)
	case m.Reply.IsWindowsShellMissing():
		c.addFinding(api.LevelWarn, "wrapper", "set shell to cmd, powershell or pwsh in its jobs",
			"minion %s runs Windows, where there is no wrapper", m.ID)
	case m.Reply.Refused != "":
		c.addFinding(api.LevelFail, "wrapper", "the minion must have the execution module cmd, and /bin/sh",
			"minion %s can't run cmd.run_all: %s", m.ID, oneLineExcerpt(m.Reply.Refused))
	case m.Reply.Code == saltclient.ExitMissing:
		c.addFinding(api.LevelFail, "wrapper", "install with: "+c.installHint(),
			"minion %s answered ping but sp_wrapper is missing (exit 127)", m.ID)
	case m.Reply.Code == saltclient.ExitUnusable && strings.Contains(m.Reply.Stderr, saltclient.MsgIsDirectory):
		c.addFinding(api.LevelFail, "wrapper", "remove it there, then: "+c.installHint(), "%s on %s is a directory",
			c.wrapperPath, m.ID)
	case m.Reply.Code == saltclient.ExitUnusable && strings.Contains(m.Reply.Stderr, saltclient.MsgNotExecutable):
		c.addFinding(api.LevelFail, "wrapper", c.installHint(), "%s on %s has no execute permission",
			c.wrapperPath, m.ID)
	case m.Reply.Code == saltclient.ExitUnusable:
		c.addFinding(api.LevelFail, "wrapper",
			"it is for another architecture, or its file system is mounted noexec: "+c.installHint(),
			"%s on %s can't be executed (exit 126)", c.wrapperPath, m.ID)
	default:
		return true
	}
	return false
}

// oneLineExcerpt returns the beginning of the text as a single line.
func oneLineExcerpt(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > maxExcerptBytes {
		text = strings.ToValidUTF8(text[:maxExcerptBytes], "") + "…"
	}
	return text
}

// checkWrapperVersion decodes the wrapper's self-check into *report and checks the wrapper's version. It returns false
// if the self-check can't be decoded.
func (c *machineChecker) checkWrapperVersion(report *wire.CheckReport) bool {
	if err := json.Unmarshal([]byte(c.machine.Reply.Stdout), report); err != nil || report.Version == "" {
		c.addFinding(api.LevelFail, "wrapper", "it is older than this node: "+c.installHint(),
			"%s on %s can't check itself (exit %d): %s", c.wrapperPath, c.machine.ID, c.machine.Reply.Code,
			oneLineExcerpt(c.machine.Reply.Stdout+" "+c.machine.Reply.Stderr))
		return false
	}
	nodeVersion := buildinfo.Version()
	switch {
	case report.Protocol != wire.Version:
		c.addFinding(api.LevelFail, "wrapper", "upgrade both to the same release: "+c.installHint(),
			"sp_wrapper %s uses protocol version %d, but the nodes use %d",
			report.Version, report.Protocol, wire.Version)
	case strings.TrimPrefix(report.Version, "v") != nodeVersion:
		c.addFinding(api.LevelWarn, "wrapper", "finish the upgrade: "+c.installHint(),
			"sp_wrapper is version %s, but the node is %s",
			report.Version, nodeVersion)
	default:
		c.addFinding(api.LevelOK, "wrapper", "", "sp_wrapper %s at %s",
			report.Version, cmp.Or(report.Program, c.wrapperPath))
	}
	return true
}

// checkWrapperReport turns the wrapper's self-check into findings about its version, key, directories, gateways and
// clock.
func (c *machineChecker) checkWrapperReport() {
	var report wire.CheckReport
	if !c.checkWrapperVersion(&report) {
		return
	}
	c.checkIdentityKey(report.Key)
	if state := report.State; state != nil && state.Error != "" {
		c.addFinding(api.LevelFail, "state",
			"make it writable for the minion's user, or set sp_wrapper_state in the minion's configuration",
			"the wrapper can't write its state to %s: %s", state.Path, state.Error)
	}
	if logs := report.Logs; logs != nil && logs.Error != "" {
		c.addFinding(api.LevelWarn, "logs", "make it writable for the minion's user, or set wrapper_logdir",
			"jobs run, but their logs can't be written in %s: %s", logs.Path, logs.Error)
	}
	c.checkGateways(report.Gateways)
	c.checkClock(time.UnixMilli(report.Millis))
}

// checkIdentityKey checks that the wrapper can read the machine's key, and that it is the key the masters accepted.
func (c *machineChecker) checkIdentityKey(key *wire.KeyCheckResult) {
	if !c.usesKeyAuth || key == nil {
		return
	}
	if key.Error != "" {
		c.addFinding(api.LevelFail, "identity",
			"run the minion as the user who owns its key, or set wrapper_identity: token "+
				"(spctl help security explains the risk)",
			"the wrapper can't prove which machine it is: %s", key.Error)
		return
	}
	var mismatched []string
	for _, master := range slices.Sorted(maps.Keys(c.machine.AcceptedKeys)) {
		if !keyMatchesDigest(c.machine.AcceptedKeys[master], key.Public) {
			mismatched = append(mismatched, master)
		}
	}
	if len(mismatched) == 0 {
		c.addFinding(api.LevelOK, "identity", "", "its key is the accepted one")
		return
	}
	level := api.LevelWarn
	if len(mismatched) == len(c.machine.AcceptedKeys) {
		level = api.LevelFail
	}
	c.addFinding(level, "identity",
		"another host has this id, or the key was regenerated: delete it on the master (salt-key -d), "+
			"restart the minion, accept the new key",
		"the key in %s (SHA-256 %s…) is not the one that %s accepted",
		key.Path, hex.EncodeToString(key.Public[:min(len(key.Public), 8)]), strings.Join(mismatched, ", "))
}

// keyMatchesDigest reports whether a PEM-encoded key has the given SHA-256 digest.
func keyMatchesDigest(pemKey, digest []byte) bool {
	block, _ := pem.Decode(pemKey)
	if block == nil {
		return false
	}
	sum := sha256.Sum256(block.Bytes)
	return bytes.Equal(sum[:], digest)
}

// dialHints maps each way in which dialing a gateway can fail to advice for the user.
var dialHints = map[string]string{
	wire.DialUnknownHost: "the machine can't resolve the node's name: give the node an address that it can resolve " +
		"(--advertise, saltpeter_server_host)",
	wire.DialRefused: "is the node up, and does its wrapper port (8889) listen on that address?",
	wire.DialTimeout: "check that the machine can reach the node's wrapper port (8889): firewall, routes, " +
		"or a node that hangs",
	wire.DialPinMismatch:  "a node with another key file, or of another cluster, answers at that address",
	wire.DialOtherCluster: "a node of another cluster answers at that address",
	wire.DialFailed:       "something other than a Saltpeter node may be listening there",
}

// checkGateways checks which nodes the machine can reach. One node is enough to start commands, but failover needs all
// of them.
func (c *machineChecker) checkGateways(dialed []wire.DialCheckResult) {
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
			c.addFinding(level, "gateway", dialHints[d.Result], "%s can't reach %s: %s after %d ms (%s)",
				c.machine.ID, d.URL, d.Result, d.Millis, oneLineExcerpt(d.Detail))
		}
	}
	if reached == len(dialed) {
		c.addFinding(api.LevelOK, "gateway", "", "reaches all gateways (%d)", reached)
	}
}

// checkClock checks that the machine's clock agrees with this node's. If it does, machineTime lies between the time of
// this node's request and the time of the reply. The skew is how far machineTime lies outside that interval.
func (c *machineChecker) checkClock(machineTime time.Time) {
	skew := time.Duration(0)
	if behind := machineTime.Sub(c.requestedAt); behind < 0 {
		skew = behind
	} else if ahead := machineTime.Sub(c.requestedAt.Add(c.machine.Reply.After)); ahead > 0 {
		skew = ahead
	}
	if skew.Abs() > maxMachineClockSkew {
		c.addFinding(api.LevelWarn, "clock", "check NTP there; starts and outcomes do not depend on it",
			"the clock of %s is %s off the node's", c.machine.ID, skew.Round(time.Second))
		return
	}
	c.addFinding(api.LevelOK, "clock", "", "agrees with the node's")
}

// machineInfo is the information that was collected about one machine.
type machineInfo struct {
	ID           string
	AcceptedKeys map[string][]byte               // by master name
	KeyErrs      []error                         // errors from masters that could not report their keys
	KeyStatus    map[string]saltclient.KeyStatus // by master name
	// Up is set if the machine responded to the ping.
	Up bool
	// SameKey lists the other machines that have the same accepted key.
	SameKey []string
	// SilentMaster is the machine's master if none of that master's minions respond, and otherwise nil.
	SilentMaster *saltclient.MasterState
	HasStandby   bool  // a standby wrapper is running on the machine
	PingErr      error // set if the ping could not be sent
	SelfCheckErr error // set if the wrapper's self-check could not be requested
	Reply        *saltclient.Reply
}

// errorsAsOneLine formats several errors as one line.
func errorsAsOneLine(errs []error) string { return health.OneLine(errors.Join(errs...)) }

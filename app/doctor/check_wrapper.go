package doctor

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
)

// To diagnose a machine, a node runs the machine's wrapper in self-check mode. The wrapper inspects its key and
// directories, tries to connect to each node's gateway, and prints a report as JSON (wire.CheckReport). The code in
// this file turns that reply into findings.
//
// In calls to addProblem, the hint on how to fix a problem comes before the message that describes it.

const (
	// maxMachineClockSkew is how far a machine's clock may be off without a warning. A wrong clock affects only the
	// timestamps in the machine's own logs.
	maxMachineClockSkew = 5 * time.Second
	// maxExcerptBytes limits the length of a message that is quoted from Salt or a wrapper.
	//
	// Keep it small. Some Salt versions report a failure with the command followed by the minion's environment
	// variables, and the excerpt must end before those.
	maxExcerptBytes = 160
)

// checkWrapperRan reports whether the wrapper could be executed on the machine. If not, it adds a failure with the
// reason.
func (c *machineChecker) checkWrapperRan() bool {
	m := c.machine
	switch {
	case m.SelfCheckErr != nil:
		c.addProblem(api.LevelFail, "wrapper", "see the findings for the masters",
			"failed to check its wrapper: %s", health.OneLine(m.SelfCheckErr))
	case m.Reply == nil:
		c.addProblem(api.LevelFail, "wrapper",
			"a busy minion answers late: try again, or see /var/log/salt/minion there",
			"minion %s answered ping but returned nothing within %s", m.ID, selfCheckTimeout)
	case m.Reply.IsWindowsShellMissing():
		c.addProblem(api.LevelWarn, "wrapper", "set shell to cmd, powershell or pwsh in its jobs",
			"minion %s runs Windows, where there is no wrapper", m.ID)
	case m.Reply.SaltError != "":
		c.addProblem(api.LevelFail, "wrapper", "the minion must have the execution module cmd, and /bin/sh",
			"minion %s can't run cmd.run_all: %s", m.ID, oneLineExcerpt(m.Reply.SaltError))
	case m.Reply.Code == saltclient.ExitWrapperMissing:
		c.addProblem(api.LevelFail, "wrapper", "install with: "+c.installHint(),
			"minion %s answered ping but sp_wrapper is missing (exit 127)", m.ID)
	// Salt's reply has one exit code for all unusable wrappers, so only the script's message names the cause.
	case m.Reply.Code == saltclient.ExitWrapperUnusable && strings.Contains(m.Reply.Stderr, saltclient.MsgIsDirectory):
		c.addProblem(api.LevelFail, "wrapper", "remove it there, then: "+c.installHint(), "%s on %s is a directory",
			c.wrapperPath, m.ID)
	case m.Reply.Code == saltclient.ExitWrapperUnusable &&
		strings.Contains(m.Reply.Stderr, saltclient.MsgNotExecutable):
		c.addProblem(api.LevelFail, "wrapper", c.installHint(), "%s on %s has no execute permission",
			c.wrapperPath, m.ID)
	case m.Reply.Code == saltclient.ExitWrapperUnusable:
		c.addProblem(api.LevelFail, "wrapper",
			"it is for another architecture, or its file system is mounted noexec: "+c.installHint(),
			"%s on %s can't be executed (exit 126)", c.wrapperPath, m.ID)
	default:
		return true
	}
	return false
}

// checkWrapperReport turns the wrapper's self-check into findings about its version, key, directories, gateways and
// clock.
func (c *machineChecker) checkWrapperReport() {
	report := c.checkWrapperVersion()
	if report == nil {
		return
	}
	c.checkIdentityKey(report.Key)
	if state := report.State; state != nil && state.Error != "" {
		c.addProblem(api.LevelFail, "state",
			"make it writable for the minion's user, or set sp_wrapper_state in the minion's configuration",
			"the wrapper can't write its state to %s: %s", state.Path, state.Error)
	}
	if logs := report.Logs; logs != nil && logs.Error != "" {
		c.addProblem(api.LevelWarn, "logs", "make it writable for the minion's user, or set wrapper_logdir",
			"jobs run, but their logs can't be written in %s: %s", logs.Path, logs.Error)
	}
	if report.SaltCallError != "" {
		c.addProblem(api.LevelWarn, "salt-call", "install salt-call next to salt-minion",
			"jobs with function or pillar secrets can't run: %s", oneLineExcerpt(report.SaltCallError))
	}
	if report.SystemdScopeError != "" {
		c.addProblem(api.LevelWarn, "systemd", "find out why this fails there: systemd-run --scope true",
			"the wrapper gets no unit of its own, so a restart of the minion may kill commands: %s",
			oneLineExcerpt(report.SystemdScopeError))
	}
	c.checkGateways(report.Gateways)
	if !c.simulated { // a simulated machine has the node's own clock
		c.checkClock(time.UnixMilli(report.Millis))
	}
}

// checkWrapperVersion adds a finding about the wrapper's version. It returns the decoded report of the wrapper's
// self-check, or nil if the report can't be decoded.
func (c *machineChecker) checkWrapperVersion() *wire.CheckReport {
	reply := c.machine.Reply
	var report wire.CheckReport
	err := json.Unmarshal([]byte(reply.Stdout), &report)
	if err != nil || report.Version == "" {
		c.addProblem(api.LevelFail, "wrapper", "it is older than this node: "+c.installHint(),
			"%s on %s can't check itself (exit %d): %s",
			c.wrapperPath, c.machine.ID, reply.Code, oneLineExcerpt(reply.Stdout+" "+reply.Stderr))
		return nil
	}

	nodeVersion := buildinfo.Version()
	switch {
	case report.Protocol != wire.Version:
		c.addProblem(api.LevelFail, "wrapper", "upgrade both to the same release: "+c.installHint(),
			"sp_wrapper %s uses protocol version %d, but the nodes use %d",
			report.Version, report.Protocol, wire.Version)
	case strings.TrimPrefix(report.Version, "v") != nodeVersion:
		c.addProblem(api.LevelWarn, "wrapper", "finish the upgrade: "+c.installHint(),
			"sp_wrapper is version %s, but the node is %s",
			report.Version, nodeVersion)
	default:
		c.addOK("wrapper", "sp_wrapper %s at %s",
			report.Version, cmp.Or(report.Program, c.wrapperPath))
	}
	return &report
}

// checkIdentityKey checks that the wrapper can read the machine's key, and that it is the key the masters accepted.
func (c *machineChecker) checkIdentityKey(key *wire.KeyCheckResult) {
	if !c.usesKeyAuth || key == nil {
		return
	}
	if key.Error != "" {
		c.addProblem(api.LevelFail, "identity",
			"run the minion as the user who owns its key, or set wrapper_identity: token "+
				"(spctl help security explains the risk)",
			"the wrapper can't prove which machine it is: %s", key.Error)
		return
	}

	digest := key.PublicKeyHash // the wrapper reports only the SHA-256 digest of its public key
	var mismatched []string
	for _, master := range slices.Sorted(maps.Keys(c.machine.AcceptedKeys)) {
		if !keyMatchesDigest(c.machine.AcceptedKeys[master], digest) {
			mismatched = append(mismatched, master)
		}
	}
	if len(mismatched) == 0 {
		c.addOK("identity", "its key is the accepted one")
		return
	}

	level := api.LevelWarn
	if len(mismatched) == len(c.machine.AcceptedKeys) {
		level = api.LevelFail
	}
	const maxShownBytes = 8
	digestPrefix := digest[:min(len(digest), maxShownBytes)]
	c.addProblem(level, "identity",
		"another host has this id, or the key was regenerated: delete it on the master (salt-key -d), "+
			"restart the minion, accept the new key",
		"the key in %s (SHA-256 %s…) is not the one that %s accepted",
		key.Path, hex.EncodeToString(digestPrefix), strings.Join(mismatched, ", "))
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

// dialHints holds advice for the user, for each reason why a wrapper can fail to connect to a node.
var dialHints = map[string]string{
	wire.DialUnknownHost: "the machine can't resolve the node's name: give the node an address that it can resolve " +
		"(--advertise, saltpeter_server_host)",
	wire.DialRefused: "is the node up, and does its wrapper port (8889) listen on that address?",
	wire.DialTimeout: "check that the machine can reach the node's wrapper port (8889): firewall, routes, " +
		"or a node that hangs",
	wire.DialNoRoute: "a firewall rejects that port, a route is missing, or the host is down; " +
		"for firewalld, see: spctl help quickstart",
	wire.DialPinMismatch:  "a node with another key file, or of another cluster, answers at that address",
	wire.DialOtherCluster: "a node of another cluster answers at that address",
	wire.DialFailed:       "something other than a Saltpeter node may be listening there",
}

// checkGateways adds findings about which nodes the machine can connect to.
func (c *machineChecker) checkGateways(dialed []wire.DialCheckResult) {
	reached := 0
	for i := range dialed {
		if dialed[i].Result == wire.DialOK {
			reached++
		}
	}

	// A machine without any connection runs no jobs now, so it has nothing to lose with a node.
	if reached > 0 || c.machine.HasStandby {
		c.machine.Dialed = dialed
	}

	// One reachable node is enough to start commands. The others are needed only for failover.
	level := api.LevelFail
	if reached > 0 {
		level = api.LevelWarn
	}
	for i := range dialed {
		if d := &dialed[i]; d.Result != wire.DialOK {
			c.addProblem(level, "gateway", dialHints[d.Result], "%s can't reach %s: %s after %d ms (%s)",
				c.machine.ID, d.URL, d.Result, d.Millis, oneLineExcerpt(d.Detail))
		}
	}
	if reached == len(dialed) {
		c.addOK("gateway", "reaches all gateways (%d)", reached)
	}
}

// checkClock checks that the machine's clock agrees with this node's. machineTime is what the machine's clock showed
// during the wrapper's self-check.
func (c *machineChecker) checkClock(machineTime time.Time) {
	// A correct clock shows a time between the request and the reply. The skew is the distance from that interval.
	roundTrip := c.machine.Reply.Elapsed
	repliedAt := c.requestedAt.Add(roundTrip)
	var skew time.Duration
	switch {
	case machineTime.Before(c.requestedAt):
		skew = machineTime.Sub(c.requestedAt)
	case machineTime.After(repliedAt):
		skew = machineTime.Sub(repliedAt)
	}

	if skew.Abs() > maxMachineClockSkew {
		c.addProblem(api.LevelWarn, "clock", "check NTP there; starts and outcomes do not depend on it",
			"the clock of %s is %s off the node's", c.machine.ID, skew.Round(time.Second))
		return
	}
	c.addOK("clock", "agrees with the node's")
}

// installHint returns instructions for installing the wrapper on the machine.
func (c *machineChecker) installHint() string {
	if c.simulated {
		return "install this release's sp_wrapper there"
	}
	return c.saltCommand("state.apply saltpeter.wrapper")
}

// oneLineExcerpt returns the beginning of the text as a single line.
func oneLineExcerpt(text string) string {
	return plain.Truncate(strings.Join(strings.Fields(text), " "), maxExcerptBytes)
}

package doctor

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
)

// The code in this file turns the information that was collected about a machine into findings. It sends no requests
// itself. In Salt's terms, a machine is a minion, and it can be reached only through a master that has accepted its
// key.

const (
	// pingTimeout is how long machines have to respond to a ping.
	pingTimeout = 6 * time.Second
	// selfCheckTimeout is how long machines have to return the result of their wrapper's self-check.
	selfCheckTimeout = 14 * time.Second
)

// machineInfo is the information that was collected about one machine.
type machineInfo struct {
	ID           string
	AcceptedKeys map[string][]byte               // the key that each master has accepted, by master name
	KeyErrs      []error                         // errors from masters that could not report their keys
	KeyStatus    map[string]saltclient.KeyStatus // problems with the key, by master name
	// Up is set if the machine responded to the ping.
	Up bool
	// SameKey lists the other machines that have the same accepted key.
	SameKey []string
	// SilentMaster is the machine's master if none of that master's minions respond, and otherwise nil.
	SilentMaster *saltclient.MasterState
	HasStandby   bool              // a standby wrapper is waiting on the machine for a command
	PingErr      error             // set if no master completed the ping
	SelfCheckErr error             // set if the wrapper's self-check could not be requested
	Reply        *saltclient.Reply // the reply to the wrapper's self-check, or nil
	// Dialed holds the wrapper's attempts to reach the gateways, once checkMachine has parsed Reply. It stays nil
	// if the machine has no connection at all.
	Dialed []wire.DialCheckResult
}

// machineChecker turns the information collected about one machine into findings.
type machineChecker struct {
	findings    *findings
	machine     *machineInfo
	wrapperPath string    // path of the wrapper that ran the self-check
	requestedAt time.Time // when the self-check was requested, by this node's wall clock
	usesKeyAuth bool      // machines authenticate with their Salt keys
	// simulated is set if this host simulates the machine, so that Salt is not involved.
	simulated bool
}

// checkMachine adds the findings for one machine. wrapperPath is the wrapper binary that was asked to check itself, and
// requestedAt is the time of that request.
func (f *findings) checkMachine(m *machineInfo, wrapperPath string, requestedAt time.Time, usesKeyAuth bool) {
	c := machineChecker{
		findings: f, machine: m, wrapperPath: wrapperPath, requestedAt: requestedAt, usesKeyAuth: usesKeyAuth,
	}
	if m.HasStandby {
		c.addOK("waiting", "a wrapper is waiting there, so commands start without Salt")
	}

	// Each step needs the one before it, so stop at the first failure.
	if c.checkKeyAccepted() && c.checkPing() && c.checkWrapperRan() {
		c.checkWrapperReport()
	}
}

// checkKeyAccepted adds a finding about the machine's Salt key, and reports whether any master has accepted the key.
func (c *machineChecker) checkKeyAccepted() bool {
	m := c.machine
	switch {
	case len(m.AcceptedKeys) > 0:
		c.addOK("key", "accepted on %s",
			strings.Join(slices.Sorted(maps.Keys(m.AcceptedKeys)), ", "))
		return true
	case len(m.KeyErrs) > 0:
		c.addProblem(api.LevelFail, "key", "see the findings for the masters",
			"failed to get the key status from any master: %s", health.OneLine(errors.Join(m.KeyErrs...)))
	case c.mastersWithKeyStatus(isPending) != "":
		c.addProblem(api.LevelFail, "key", "accept it: "+c.saltKeyCommand("-a"),
			"no master has accepted a key of minion %s; a key is pending on %s",
			m.ID, c.mastersWithKeyStatus(isPending))
	case c.mastersWithKeyStatus(isRejected) != "":
		c.addProblem(api.LevelFail, "key", "if that was a mistake: "+c.saltKeyCommand("-a")+" --include-rejected",
			"no master has accepted a key of minion %s; one was rejected on %s",
			m.ID, c.mastersWithKeyStatus(isRejected))
	default:
		c.addProblem(api.LevelFail, "key",
			"is the id right? salt-key -L lists pending keys; accept it on the master: "+c.saltKeyCommand("-a"),
			"no master has accepted a key of minion %s", m.ID)
	}
	return false
}

// checkPing adds a finding about the ping, and reports whether the machine responded.
func (c *machineChecker) checkPing() bool {
	if c.machine.PingErr != nil && !c.machine.Up {
		c.addProblem(api.LevelFail, "ping", "see the findings for the masters", "it could not be pinged: %s",
			health.OneLine(c.machine.PingErr))
		return false
	}
	if !c.machine.Up {
		c.explainMissingPingReply()
		return false
	}
	c.addOK("ping", "answers")

	mastersWithoutData := c.mastersWithKeyStatus(lacksCachedData)
	if mastersWithoutData != "" && !c.hasCachedGrainsAndPillar() {
		c.addProblem(api.LevelWarn, "data", "once its pillar renders: "+c.saltCommand("saltutil.refresh_pillar"),
			"its grains and pillar are not cached on %s, or have errors, so jobs must ask the minion itself",
			mastersWithoutData)
	}
	return true
}

// explainMissingPingReply adds a failure with the most likely reason why the machine did not respond to the ping.
func (c *machineChecker) explainMissingPingReply() {
	m := c.machine
	denyingMasters := c.mastersWithKeyStatus(isDenied)
	switch {
	case denyingMasters != "":
		c.addProblem(api.LevelFail, "key",
			"if the host was reinstalled: "+c.saltKeyCommand("-d")+", restart salt-minion there, "+
				c.saltKeyCommand("-a")+"; otherwise check that salt-minion is running there",
			"minion %s does not answer, and a new key of that id is denied on %s, where another one is accepted",
			m.ID, denyingMasters)
	case len(m.SameKey) > 0:
		c.addProblem(api.LevelFail, "ping", "if it was renamed, delete its old key: "+c.saltKeyCommand("-d"),
			"minion %s does not answer, and %s has the same key: both names are one machine",
			m.ID, formatTruncatedList(m.SameKey))
	case m.SilentMaster != nil:
		reason, hint := explainUnresponsiveMinions(m.SilentMaster)
		c.addProblem(api.LevelFail, "ping", hint, "minion %s does not answer test.ping within %s: %s",
			m.ID, pingTimeout, reason)
	default:
		c.addProblem(api.LevelFail, "ping", "is salt-minion running there? systemctl status salt-minion",
			"minion %s does not answer test.ping within %s", m.ID, pingTimeout)
	}
}

// Predicates for mastersWithKeyStatus.

func isPending(s saltclient.KeyStatus) bool       { return s.Pending }
func isRejected(s saltclient.KeyStatus) bool      { return s.Rejected }
func isDenied(s saltclient.KeyStatus) bool        { return s.Denied }
func lacksCachedData(s saltclient.KeyStatus) bool { return s.NoCachedData || s.NoPillar }

// hasCachedGrainsAndPillar reports whether any Salt master that accepted the machine's key has cached the machine's
// grains and pillar (the data by which jobs can select machines).
func (c *machineChecker) hasCachedGrainsAndPillar() bool {
	// One master is enough, because the machine need not be connected to all. A master that reported no status is
	// assumed to have the data.
	for master := range c.machine.AcceptedKeys {
		if !lacksCachedData(c.machine.KeyStatus[master]) {
			return true
		}
	}
	return false
}

// mastersWithKeyStatus returns a comma-separated list of Salt masters, or "" if none match. A master matches if the
// predicate returns true for the status of the machine's key on that master.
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

// addOK adds a finding that the machine passed the named check.
func (c *machineChecker) addOK(check, format string, args ...any) {
	c.findings.AddMachine(api.LevelOK, check, c.machine.ID, noHint, format, args...)
}

// addProblem adds a warning or failure for the machine. hint says how to fix the problem that format describes.
func (c *machineChecker) addProblem(level, check, hint, format string, args ...any) {
	c.findings.AddMachine(level, check, c.machine.ID, hint, format, args...)
}

// saltCommand returns a salt command line that targets the machine, quoted so that a user can paste it into a shell.
func (c *machineChecker) saltCommand(args string) string {
	return "salt " + plain.ShellQuote(c.machine.ID) + " " + args
}

// saltKeyCommand returns a salt-key command line for the machine's key, with the given command-line option.
func (c *machineChecker) saltKeyCommand(option string) string {
	return "salt-key " + option + " " + plain.ShellQuote(c.machine.ID)
}

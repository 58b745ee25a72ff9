package crash

import (
	"strings"
	"time"
)

// crashPoint is a named place in the code at which a process can be killed or stopped.
type crashPoint struct {
	name    string
	trigger trigger
}

// trigger is what the test does to make a process reach a crash point, such as editing the configuration. A point needs
// no special action if the test's jobs and its simulated user reach it within seconds anyway.
type trigger int

const (
	byWorkload      trigger = iota
	byConfigEdit            // the configuration files change
	byNodeStart             // a node starts and becomes the leader
	byReconnect             // wrappers reconnect to a node
	bySilentWrapper         // a wrapper dies before it requests its grant
	byMaintenance           // a maintenance window starts and ends
	byRetention             // old output is dropped
	byClockSkew             // the clocks are set ahead and then back
	byToken                 // an API token is created and revoked
	byKeyRotation           // the cluster key changes
	byRestore               // a backup is restored
	byRecovery              // a node is recovered after a lost majority
	byRemoval               // a member is removed
	byOutputLoss            // output segments are lost on all nodes
	byCatchUp               // a machine returns after it has missed a scheduled time
	byPlannedStart          // starts are planned, and some are canceled
	byReboot                // a job with "reboot" takes two simulated machines down
)

// retryInterval returns how long to wait for a hit before the trigger is repeated.
func (t trigger) retryInterval() time.Duration {
	switch t {
	case byRetention: // a configuration change, then the leader's housekeeping, which runs every 5 s
		return 13 * time.Second
	case byClockSkew: // a single node watches its clock for 10 s before it trusts it
		return 20 * time.Second
	case byRestore, byRecovery, byOutputLoss: // the leader checks twice for lost segments
		return 20 * time.Second
	case byCatchUp: // the leader pings awaited machines when it takes over, and then every 30 s
		return 40 * time.Second
	case byRemoval:
		return 12 * time.Second
	default:
		return 6 * time.Second
	}
}

// needsOwnChain reports whether cases with this trigger must not share a cluster with other kinds of cases. These
// triggers skew the clocks, roll back the state, delete output, change the members or take machines down.
func (t trigger) needsOwnChain() bool {
	switch t {
	case byClockSkew, byRestore, byRecovery, byRemoval, byOutputLoss, byReboot:
		return true
	default:
		return false
	}
}

// needsSeveralNodes reports whether the trigger loses or removes a node, and so can't be used on a single node.
func (t trigger) needsSeveralNodes() bool { return t == byRecovery || t == byRemoval }

// commandTriggers lists every command that a cluster proposes, with the trigger that causes it.
var commandTriggers = map[string]trigger{
	"ClaimRuns":      byWorkload,
	"SetTargets":     byWorkload,
	"LaunchBatch":    byWorkload,
	"StartTarget":    byWorkload,
	"Report":         byWorkload,
	"EndRun":         byWorkload,
	"StartRun":       byWorkload,
	"Kill":           byWorkload,
	"Retain":         byRetention,
	"RefuseLock":     byWorkload,
	"RetryRuns":      byWorkload,
	"RunCommand":     byWorkload,
	"SetWindow":      byMaintenance,
	"LiftWindow":     byMaintenance,
	"PutDefinitions": byConfigEdit,
	"ApplyConfig":    byConfigEdit,
	"SetNode":        byConfigEdit,
	"InitCluster":    byNodeStart,
	"EndTargets":     bySilentWrapper,
	"CompactOutput":  byRetention,
	"PackOutput":     byWorkload,
	"PullMarks":      byClockSkew,
	"PutToken":       byToken,
	"RevokeToken":    byToken,
	"SetLaunchKey":   byKeyRotation,
	"RestorePart":    byRestore,
	"Restore":        byRestore,
	"BeginEpoch":     byRecovery,
	"ForgetNode":     byRemoval,
	"SetVoters":      byRemoval,
	"LoseSegments":   byOutputLoss,

	"CatchUp":            byCatchUp,
	"StartPlanned":       byPlannedStart,
	"CancelPlannedStart": byPlannedStart,
}

// requestTriggers lists every kind of request to the leader, with the trigger that causes it.
var requestTriggers = map[string]trigger{
	"hello":  byWorkload,
	"start":  byWorkload,
	"report": byWorkload,
	"heard":  byWorkload,
	"change": byWorkload,
	"lock":   byWorkload,
	"resume": byReconnect,
}

// nodePoints returns all crash points in a node, in a fixed order.
func nodePoints() []crashPoint {
	var points []crashPoint
	for _, name := range sortedKeys(commandTriggers) {
		for _, stage := range []string{"propose", "commit", "apply"} {
			points = append(points, crashPoint{stage + ".before." + name, commandTriggers[name]},
				crashPoint{stage + ".after." + name, commandTriggers[name]})
		}
	}
	for _, name := range sortedKeys(requestTriggers) {
		points = append(points, crashPoint{"reply.before." + name, requestTriggers[name]},
			crashPoint{"reply.after." + name, requestTriggers[name]})
	}
	for _, name := range []string{"publish", "hand", "resolve", "snapshot", "persist", "cut"} {
		points = append(points, crashPoint{name + ".before", byWorkload}, crashPoint{name + ".after", byWorkload})
	}
	points = append(points, rebootPoints()...)
	return append(points, crashPoint{"vote.before", byNodeStart}, crashPoint{"vote.after", byNodeStart})
}

// wrapperPoints returns all crash points in a wrapper.
func wrapperPoints() []crashPoint {
	var points []crashPoint
	for _, name := range []string{"claim", "grant", "journal", "exec", "result"} {
		points = append(points, crashPoint{name + ".before", byWorkload}, crashPoint{name + ".after", byWorkload})
	}
	return points
}

// reachableModes reports whether the point is reached in a cluster with standby wrappers, and in a cluster without
// them.
func (p crashPoint) reachableModes() (withStandby, withoutStandby bool) {
	stage, _, _ := strings.Cut(p.name, ".")
	return stage != "publish" && p.trigger != byReboot, stage != "hand"
}

// isInWrapper reports whether the point is in the wrapper rather than in the node.
func (p crashPoint) isInWrapper() bool {
	stage, _, _ := strings.Cut(p.name, ".")
	switch stage {
	case "claim", "grant", "journal", "exec", "result":
		return true
	}
	return false
}

// isReachedByFollowers reports whether followers reach the point too, and not only the leader.
func (p crashPoint) isReachedByFollowers() bool {
	stage, _, _ := strings.Cut(p.name, ".")
	switch stage {
	case "commit", "apply", "snapshot", "persist", "cut", "vote":
		return true
	}
	return false
}

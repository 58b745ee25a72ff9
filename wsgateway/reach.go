package wsgateway

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// Only a machine can find out which nodes it reaches, and an open connection can outlast a new firewall rule. So in
// each round, the gateway asks one wrapper of each machine to open a new connection to every node.

const (
	// A round lasts minCheckRound, plus the spacing for each machine.
	minCheckRound = time.Minute
	// checkSpacing is the time between the checks of two machines.
	checkSpacing = 200 * time.Millisecond
	// busyCheckSpacing replaces it while the gateway is busy, because a check costs as much as ten commands.
	busyCheckSpacing = 2 * time.Second
	// maxCheckDelay is how far ahead checks are planned. A wrapper doesn't exit before its check.
	maxCheckDelay = time.Minute
	// maxStandbyCheckDelay replaces it for standby wrappers, which can be asked at a later heartbeat.
	maxStandbyCheckDelay = 5 * time.Second
	// A failure counts only after checkAttempts in a row, because a machine may hang or lose its network for a moment.
	checkAttempts   = 3
	checkRetryDelay = 3 * time.Second
	// minGatewaysToCheck is the size of the smallest cluster that can lose a node.
	minGatewaysToCheck = 3
)

// reachRecorder evaluates and stores the results of the checks.
type reachRecorder interface {
	// UnreachedMajority returns nil if the machine has reached enough nodes.
	UnreachedMajority(dialed []wire.DialCheckResult) []string
	Record(ctx context.Context, machine string, dialed []wire.DialCheckResult)
}

// requestCheckIfDue asks the wrapper to check the gateways, unless its machine has been asked in this round.
func (s *session) requestCheckIfDue() error {
	g := s.gateway
	machine := cmp.Or(s.verifiedMachineName(), s.resumedMachine)
	numGateways := strings.Count(*g.urls.Load(), ",") + 1
	if g.cfg.Reachability == nil || machine == "" || s.checksLeft > 0 || numGateways < minGatewaysToCheck {
		return nil
	}

	spacing, maxDelay := checkSpacing, maxCheckDelay
	if g.batcher.wasBusyWithin(busyCheckSpacing) {
		spacing = busyCheckSpacing
	}
	if s.standby != nil {
		maxDelay = maxStandbyCheckDelay
	}

	g.mu.Lock()
	if time.Now().After(g.checkRoundEnd) {
		g.checkRoundEnd = time.Now().Add(minCheckRound)
		g.askedToCheck = map[string]bool{}
	}
	delay := max(time.Until(g.nextCheckAt), 0)
	isDue := !g.askedToCheck[machine] && delay < maxDelay
	if isDue {
		g.askedToCheck[machine] = true
		g.nextCheckAt = time.Now().Add(delay + spacing)
		g.checkRoundEnd = g.checkRoundEnd.Add(spacing)
	}
	g.mu.Unlock()
	if !isDue {
		return nil
	}
	s.checksLeft = checkAttempts
	return s.requestCheck(delay)
}

func (s *session) requestCheck(delay time.Duration) error {
	return s.send(&wire.Message{Type: wire.TypeCheck, URLs: *s.gateway.urls.Load(), AfterMS: delay.Milliseconds()})
}

// handleCheckResult asks for another attempt, or records the result and ends the check.
func (s *session) handleCheckResult(ctx context.Context, msg *wire.Message) error {
	if s.checksLeft == 0 {
		return newProtocolViolation("check without request")
	}
	s.checksLeft--
	recorder := s.gateway.cfg.Reachability
	if s.checksLeft > 0 && recorder.UnreachedMajority(msg.Gateways) != nil {
		return s.requestCheck(checkRetryDelay)
	}

	s.checksLeft = 0
	machine := cmp.Or(s.verifiedMachineName(), s.resumedMachine)
	return s.runRequestAsync(ctx, func(ctx context.Context) error {
		ctx, cancel := s.requestContext(ctx)
		defer cancel()
		recorder.Record(ctx, machine, msg.Gateways)
		return s.send(&wire.Message{Type: wire.TypeCheck, Done: true})
	})
}

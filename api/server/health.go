package server

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
)

// defaultMaxLag is the default for the max_lag parameter of the readiness check. A node is not ready while it has more
// than this many committed Raft entries left to apply, such as just after a restart.
const defaultMaxLag = 1000

// healthz responds with 200 unless something in this process is broken, such as a failing store or a stalled loop.
func (c *apiCall) healthz() error {
	return c.respondHealth(c.node.Status(c.ctx()).Faults)
}

// readyz responds with 200 if this node is ready for requests: nothing is broken, it knows a leader, it has applied
// most of the Raft log, and it has an active configuration.
func (c *apiCall) readyz() error {
	// The arguments are the default, minimum and maximum. respondHealth reports an invalid parameter.
	maxLag := c.intParam("max_lag", defaultMaxLag, 0, math.MaxInt64)
	leaderlessSeconds := c.intParam("leaderless", 0, 0, math.MaxInt32)

	node := c.node.Status(c.ctx())
	problems := slices.Concat(node.Faults, node.UnreadyReasons)

	// The "leaderless" parameter lets the node stay ready for that many seconds after its last contact with a leader.
	contact := c.node.LastLeaderContact()
	recentContact := contact.HadContact && contact.Age < time.Duration(leaderlessSeconds)*time.Second
	if node.Leader == "" && !recentContact {
		problems = append(problems, "no leader is known")
	}

	// The "max_lag" parameter is the number of committed log entries that the node may have left to apply.
	if node.Commit > node.Applied && node.Commit-node.Applied > uint64(maxLag) {
		problems = append(problems,
			fmt.Sprintf("%d entries are not applied yet (max_lag %d)", node.Commit-node.Applied, maxLag))
	}

	cert := c.srv.Certificate()
	if cert != nil && cert.Until == 0 { // TLS is on, but there is no usable certificate
		problems = append(problems, cert.Problem)
	}

	view, err := c.localView()
	switch {
	case err != nil:
		problems = append(problems, "the replicated state can't be read")
	case view.Revision().Number == 0:
		problems = append(problems, "no configuration is active yet")
	}
	return c.respondHealth(problems)
}

// serveIsLeaderProbe responds with 200 only on the leader.
func (c *apiCall) serveIsLeaderProbe() error {
	node := c.node.Status(c.ctx())
	if node.Leader == "" || node.Leader != node.Name || node.Role != "leader" {
		return c.respondHealth([]string{"this node is not the leader"})
	}
	return c.respondHealth(nil)
}

// respondHealth sends the result of a health check as plain text: status 200 if there are no problems, and 503
// otherwise. The "verbose" parameter adds the problems to the text. They name nodes, addresses and paths, so only
// callers with read access see them.
func (c *apiCall) respondHealth(problems []string) error {
	verbose := c.boolParam("verbose")
	if c.paramErr != nil {
		return c.paramErr
	}

	status, text := http.StatusOK, "ok\n"
	if len(problems) > 0 {
		status = http.StatusServiceUnavailable
		switch {
		case !verbose:
			text = "not ok\n"
		case c.checkAccess(NeedRead) != nil:
			text = "not ok: send a token to see why\n"
		default:
			text = "not ok: " + strings.Join(problems, "; ") + "\n"
		}
	}

	c.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	c.w.WriteHeader(status)
	c.writeBody([]byte(text))
	return nil
}

func (c *apiCall) serveMetrics() error {
	return c.computeInTurn(func() error {
		if err := summary.AwaitNodesTurn(c.ctx()); err != nil { // the leader asks the others for their health
			return err
		}
		c.srv.cfg.Metrics.ServeHTTP(endsTurnOnWrite{c.w, func() { summary.EndTurn(c.ctx()) }}, c.r)
		return nil
	})
}

// endsTurnOnWrite keeps a slow client from holding up other readers.
type endsTurnOnWrite struct {
	http.ResponseWriter
	endTurn func()
}

func (w endsTurnOnWrite) Write(p []byte) (int, error) {
	w.endTurn()
	return w.ResponseWriter.Write(p)
}

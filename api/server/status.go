package server

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// statusTimeout is how long a status request waits for a leader before it falls back to this node's own state.
const statusTimeout = 2 * time.Second

// getStatus responds with this node's status. It works even without a leader, which is when operators need it most.
func (c *apiCall) getStatus() error {
	ctx, cancel := context.WithTimeout(c.ctx(), statusTimeout)
	defer cancel()
	consistency := c.enumParam("consistency", "strong", "stale")
	if c.paramErr != nil {
		return c.paramErr
	}

	// Forming is set while the node waits to join a cluster, or after its removal. It then has no leader to wait for.
	stale := consistency == "stale" || c.node.Status(c.ctx()).NotMemberReason != ""
	view, err := c.readState(ctx, stale)
	if err != nil && c.ctx().Err() == nil {
		// The read failed, but the client is still waiting. Fall back to this node's own state.
		stale = true
		view, err = c.readLocalState()
	}
	if err != nil {
		return err
	}

	return c.respondInTurn(func() (any, error) {
		status := c.summarizerFor(view).Status(c.ctx())
		status.Stale = stale
		status.Certificate = c.srv.Certificate()
		if c.srv.cfg.Machines != nil && status.NotMemberReason == "" {
			summary.EndTurn(c.ctx())
			status.Launcher.Masters = c.srv.cfg.Machines.Masters(c.ctx())
		}
		return status, nil
	})
}

func (c *apiCall) getVersion() error {
	return c.respond(http.StatusOK, api.Version{Version: c.node.Status(c.ctx()).Version, API: "v1"})
}

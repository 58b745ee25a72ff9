package server

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// statusWait is how long a status waits for a leader before it tells what the node knows by itself.
const statusWait = 2 * time.Second

// getStatus works without a leader, for that is when it is needed most.
func (c *call) getStatus() error {
	ctx, cancel := context.WithTimeout(c.r.Context(), statusWait)
	defer cancel()
	word := c.word("consistency", "strong", "stale")
	if c.invalid != nil {
		return c.invalid
	}
	// A node that is no working member has nobody to wait for.
	stale := word == "stale" || c.s.cfg.Node.Status(c.r.Context()).Forming != ""
	v, err := c.read(ctx, stale)
	if err != nil && c.r.Context().Err() == nil {
		stale = true
		v, err = c.local()
	}
	if err != nil {
		return err
	}
	status := c.s.summaries.At(v).Status(c.r.Context())
	status.Stale, status.Certificate = stale, c.s.Certificate()
	if c.s.cfg.Machines != nil && status.Forming == "" {
		status.Launcher.Masters = c.s.cfg.Machines.Masters(c.r.Context())
	}
	return c.reply(http.StatusOK, status)
}

func (c *call) getVersion() error {
	return c.reply(http.StatusOK, api.Version{Version: c.s.cfg.Node.Status(c.r.Context()).Version, API: "v1"})
}

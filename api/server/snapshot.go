package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Backups lets the API save and restore the replicated state. Its methods return a *model.Error for any error that
// may be shown to users.
type Backups interface {
	// Save writes a backup to w, in the format of package internal/storage/backup. If it fails partway, the backup
	// lacks its ending, so it can't be mistaken for a complete one. If it fails before starting, it writes nothing.
	Save(ctx context.Context, w io.Writer, o api.SaveOptions) error
	// Restore reads a complete backup from r, verifies it, and replaces the replicated state with it on all nodes.
	Restore(ctx context.Context, by model.Actor, r io.Reader, o api.RestoreOptions) (api.Restored, error)
}

// saveSnapshot streams a backup to the client.
func (c *apiCall) saveSnapshot() error {
	withOutput := c.boolParam("output")
	consistency := c.enumParam("consistency", "strong", "stale")
	if c.paramErr != nil {
		return c.paramErr
	}
	if c.r.Method == http.MethodHead {
		return nil // the response has no body, so don't make a backup
	}

	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()

	w := &deadlineResponseWriter{c: c}
	err = c.srv.cfg.Backups.Save(c.ctx(), w, api.SaveOptions{Output: withOutput, Stale: consistency == "stale"})
	if err != nil && w.started {
		// It is too late to send an error. The client will notice that the backup lacks its ending.
		c.log.Warn("backup interrupted", "request", c.actor.RequestID, "err", err)
		return nil
	}
	return err
}

// deadlineResponseWriter writes a backup to the response and renews the write deadline for each write, because the
// whole backup may take a long time.
type deadlineResponseWriter struct {
	c       *apiCall
	started bool // true after the first write
}

func (w *deadlineResponseWriter) Write(p []byte) (int, error) {
	if !w.started {
		w.started = true
		w.c.w.Header().Set("Content-Type", "application/octet-stream")
	}
	rc := http.NewResponseController(w.c.w)
	if err := ignoreErrNotSupported(rc.SetWriteDeadline(time.Now().Add(streamWriteTimeout))); err != nil {
		return 0, err
	}
	return w.c.w.Write(p)
}

// restoreSnapshot restores the backup in the request body.
func (c *apiCall) restoreSnapshot() error {
	dryRun := c.boolParam("dry_run")
	foreign := c.boolParam("foreign") // accept a backup from another cluster
	if c.paramErr != nil {
		return c.paramErr
	}
	if contentType := c.r.Header.Get("Content-Type"); contentType != "application/octet-stream" {
		return &httpError{
			status: http.StatusUnsupportedMediaType,
			err: model.Errorf(model.CodeInvalid, "content type %q is not supported", contentType).
				WithHint("send a backup with the header Content-Type: application/octet-stream"),
		}
	}

	release, err := c.beginStream()
	if err != nil {
		return err
	}
	defer release()
	result, err := c.srv.cfg.Backups.Restore(c.ctx(), c.actor, &deadlineBodyReader{c, c.r.Body, bodyTimeout},
		api.RestoreOptions{DryRun: dryRun, Foreign: foreign})
	c.resetWriteDeadline() // beginStream removed the deadline
	return c.respondOrError(result, err)
}

// deadlineBodyReader reads the request body with a new deadline for each read, until the call ends.
type deadlineBodyReader struct {
	c       *apiCall
	body    io.Reader
	timeout time.Duration
}

func (r *deadlineBodyReader) Read(p []byte) (int, error) {
	if err := r.c.ctx().Err(); err != nil {
		return 0, err
	}
	rc := http.NewResponseController(r.c.w)
	if err := ignoreErrNotSupported(rc.SetReadDeadline(time.Now().Add(r.timeout))); err != nil {
		return 0, fmt.Errorf("read body: %w", err)
	}
	return r.body.Read(p)
}

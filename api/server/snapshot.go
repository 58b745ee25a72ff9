package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Backups is what the API asks about saving and restoring the cluster's record. Errors that people may see are
// *saltpeter.Error.
type Backups interface {
	// Save writes a backup (internal/backup) to w. Nothing was written if it fails before it began; a backup that breaks off
	// has no valid end.
	Save(ctx context.Context, w io.Writer, o api.SaveOptions) error
	// Restore reads a whole backup from r, checks it, and puts it in the place of the replicated state on all nodes.
	Restore(ctx context.Context, by saltpeter.Actor, r io.Reader, o api.RestoreOptions) (api.Restored, error)
}

func (c *call) saveSnapshot() error {
	output := c.flag("output")
	word := c.word("consistency", "strong", "stale")
	if c.invalid != nil {
		return c.invalid
	}
	if c.r.Method == http.MethodHead {
		return nil
	}
	release, err := c.stream()
	if err != nil {
		return err
	}
	defer release()
	w := &slowWriter{c: c}
	err = c.s.cfg.Backups.Save(c.r.Context(), w, api.SaveOptions{Output: output, Stale: word == "stale"})
	if err != nil && w.begun { // it has no end, so nobody takes it for whole
		c.s.cfg.Log.Warn("backup interrupted", "request", c.by.Request, "err", err)
		return nil
	}
	return err
}

// slowWriter gives each write a deadline of its own: a whole backup may take long.
type slowWriter struct {
	c     *call
	begun bool
}

func (w *slowWriter) Write(p []byte) (int, error) {
	if !w.begun {
		w.begun = true
		w.c.w.Header().Set("Content-Type", "application/octet-stream")
	}
	err := http.NewResponseController(w.c.w).SetWriteDeadline(time.Now().Add(streamWrite))
	if err := ignoreUnsupported(err); err != nil {
		return 0, err
	}
	return w.c.w.Write(p)
}

func (c *call) restoreSnapshot() error {
	dry := c.flag("dry_run")
	foreign := c.flag("foreign")
	if c.invalid != nil {
		return c.invalid
	}
	if given := c.r.Header.Get("Content-Type"); given != "application/octet-stream" {
		return &httpError{status: http.StatusUnsupportedMediaType, err: saltpeter.Errorf(saltpeter.CodeInvalid, "content type %q is not supported", given).
			WithHint("send a backup with the header Content-Type: application/octet-stream")}
	}
	release, err := c.stream()
	if err != nil {
		return err
	}
	defer release()
	got, err := c.s.cfg.Backups.Restore(c.r.Context(), c.by, &slowReader{c: c}, api.RestoreOptions{DryRun: dry, Foreign: foreign})
	c.lastWrite()
	return c.tell(got, err)
}

// slowReader gives each read a deadline of its own.
type slowReader struct{ c *call }

func (r *slowReader) Read(p []byte) (int, error) {
	err := http.NewResponseController(r.c.w).SetReadDeadline(time.Now().Add(bodyTimeout))
	if err := ignoreUnsupported(err); err != nil {
		return 0, fmt.Errorf("read body: %w", err)
	}
	return r.c.r.Body.Read(p)
}

package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxConfigPushSize limits the request body of a configuration push, in bytes.
const maxConfigPushSize = 64 << 20

// maxRestrictedPushSize takes its place for a user who is no admin.
const maxRestrictedPushSize = 16 << 20

// previewStallTimeout is how long such a user's upload may pause, because other previews wait for it.
const previewStallTimeout = 10 * time.Second

// getConfigSource responds with the source of the active configuration: the nodes' own files, or files that a user
// pushed. The response also shows which nodes have files that match the active configuration.
func (c *apiCall) getConfigSource() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		rev := view.Revision()
		out := api.ConfigSource{
			Source:   cmp.Or(api.SourceOf(rev), api.SourceFiles), // SourceOf returns "" unless rev was pushed
			Revision: rev.Number,
			Since:    api.Time(rev.Millis),
			Actor:    rev.Actor,
			Digest:   rev.FilesDigest,
			Jobs:     view.JobCount(),
			Nodes:    []api.NodeFiles{},
		}

		for _, member := range c.node.Status(c.ctx()).Members {
			node := api.NodeFiles{Node: member.Name, Leader: member.Leader}
			if member.ConfigDigest != "" { // otherwise the node has not reported its files yet
				node.Same = new(member.ConfigDigest == rev.FilesDigest)
			}
			out.Nodes = append(out.Nodes, node)
		}
		return out, nil
	})
}

// pushConfig activates the configuration files in the request body, in place of the nodes' own files. Pushing the files
// that are already active changes nothing. A dry run needs only read access.
func (c *apiCall) pushConfig() error {
	if c.caller.role < permissions[NeedCluster].minRole {
		return c.respondOrError(c.previewConfigRestricted())
	}
	if err := c.authorize(NeedCluster); err != nil {
		return err
	}
	var body api.PushBody
	if err := c.decodeBodyWithLimit(&body, maxConfigPushSize); err != nil {
		return err
	}
	return c.respondOrError(c.push(&body, api.ConfigPush{Files: body.Files, DryRun: body.DryRun}))
}

// previewConfigRestricted does a dry run for a user who is no admin, and refuses a real push.
func (c *apiCall) previewConfigRestricted() (any, error) {
	busy := model.Errorf(model.CodeTooMany, "the preview has waited too long for its turn and its upload").
		WithHint("try again, or use another node")
	select {
	case c.srv.previewSlot <- struct{}{}:
		defer func() { <-c.srv.previewSlot }()
	case <-c.ctx().Done():
		return nil, busy
	}

	var body api.PushBody
	upload := *c.r // net/http needs the original body to finish the request
	upload.Body = io.NopCloser(&deadlineBodyReader{c, c.r.Body, previewStallTimeout})
	c.r = &upload
	if err := c.decodeBodyWithLimit(&body, maxRestrictedPushSize); errors.Is(err, context.DeadlineExceeded) {
		return nil, busy
	} else if err != nil {
		return nil, err
	}
	if !body.DryRun {
		return nil, c.authorize(NeedCluster)
	}
	if _, err := c.readState(c.ctx(), strongRead); err != nil { // the searches must not wait for a leader too
		return nil, err
	}
	var result any
	var pushErr error
	err := c.backend().summaries.InSearchSlot(c.ctx(), func() {
		result, pushErr = c.push(&body, api.ConfigPush{Files: body.Files, DryRun: true, Restricted: true})
	})
	return result, cmp.Or(err, pushErr)
}

func (c *apiCall) push(body *api.PushBody, push api.ConfigPush) (any, error) {
	// From is the revision that the files are based on. Only a dry run may omit it.
	if body.From == nil && !body.DryRun {
		return nil, invalidFieldError("from", "is missing",
			"the revision that the files are based on; GET /api/v1/config shows the active one")
	}
	if body.From != nil {
		push.From = *body.From
	}
	push.ShowCommands = body.ShowCommands

	result, err := c.node.PushConfig(c.ctx(), c.actor, push)
	result.Problems = append([]model.Diagnostic{}, result.Problems...) // encode nil as [], not null
	return result, err
}

// revertToLocalConfigFiles replaces a configuration that a user pushed through the API with the nodes' own files.
func (c *apiCall) revertToLocalConfigFiles(body api.BackBody) error {
	return c.respondWithReloadResult(c.node.UseFiles(c.ctx(), c.actor, body.From, body.DryRun))
}

package server

import (
	"cmp"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxFiles bounds the body of a push, in bytes.
const maxFiles = 64 << 20

// getSource tells what is in force, and which nodes have other files.
func (c *call) getSource() error {
	return c.watch(func(v summary.View) (any, error) {
		rev := v.Revision()
		out := api.ConfigSource{
			Source: cmp.Or(api.SourceOf(rev), api.SourceFiles), Revision: rev.Number, Since: api.Time(rev.Millis), Actor: rev.Actor, Digest: rev.FilesDigest, Jobs: v.JobCount(), Nodes: []api.NodeFiles{},
		}
		for _, m := range c.s.cfg.Node.Status(c.r.Context()).Members {
			n := api.NodeFiles{Node: m.Name, Leader: m.Leader}
			if same := m.ConfigDigest == rev.FilesDigest; m.ConfigDigest != "" {
				n.Same = &same
			}
			out.Nodes = append(out.Nodes, n)
		}
		return out, nil
	})
}

// pushConfig may be repeated: what is in force already is not pushed again.
func (c *call) pushConfig() error {
	var body api.PushBody
	if err := c.largeBody(&body, maxFiles); err != nil {
		return err
	}
	p := api.ConfigPush{Files: body.Files, DryRun: body.DryRun}
	switch {
	case body.From != nil:
		p.From = *body.From
	case !p.DryRun:
		return fieldError("from", "is missing", "the revision that the files are based on; GET /api/v1/config shows the active one")
	}
	got, err := c.s.cfg.Node.PushConfig(c.r.Context(), c.by, p)
	got.Problems = append([]saltpeter.Problem{}, got.Problems...)
	return c.tell(got, err)
}

// useFiles has the nodes' files count again after a push.
func (c *call) useFiles(body api.BackBody) error {
	return c.tellRead(c.s.cfg.Node.UseFiles(c.r.Context(), c.by, body.From, body.DryRun))
}

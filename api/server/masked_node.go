package server

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// Only an admin may read the values in env, and the command and output of spctl exec. Everybody else reads through a
// maskedNode, which doesn't have them, so no route or page can reveal them. A digest would confirm a guess of such a
// value, so these callers get all digests encrypted.

// roleBackend is what the callers with one role read from. Roles don't share the caches that can hold a secret.
type roleBackend struct {
	node      Node
	summaries *summary.Service
	jobCache  jsonCache[string, jobCacheKey]
}

// createBackends must be called before the server handles a request.
func (s *Server) createBackends(summaries *summary.Service) {
	block, _ := aes.NewCipher(s.cfg.DigestKey[:]) // the size is valid
	s.digests = digestCipher{block}
	viewer := &maskedNode{Node: s.cfg.Node, digests: s.digests, maskURL: api.MaskURL}
	operator := &maskedNode{Node: s.cfg.Node, digests: s.digests}
	s.viewers = &roleBackend{node: viewer, summaries: summaries.WithNode(viewer)}
	s.operators = &roleBackend{node: operator, summaries: summaries.WithNode(operator)}
	s.admins = &roleBackend{node: s.cfg.Node, summaries: summaries}
}

func (s *Server) backendFor(role model.Role) *roleBackend {
	switch role {
	case model.RoleAdmin:
		return s.admins
	case model.RoleOperator:
		return s.operators
	}
	return s.viewers
}

// NodeForViewers returns the node as a viewer may read it.
func (s *Server) NodeForViewers() Node { return s.viewers.node }

// digestCipher encrypts digests. Equal ones stay equal, so clients can still compare them.
type digestCipher struct{ block cipher.Block }

func (c digestCipher) encrypt(d model.Digest) model.Digest {
	c.block.Encrypt(d[:], d[:])
	c.block.Encrypt(d[aes.BlockSize:], d[aes.BlockSize:])
	return d
}

func (c digestCipher) decrypt(d model.Digest) model.Digest {
	c.block.Decrypt(d[:], d[:])
	c.block.Decrypt(d[aes.BlockSize:], d[aes.BlockSize:])
	return d
}

// encryptText is for the digests of files, which are empty if they are unknown.
func (c digestCipher) encryptText(digest string) string {
	if digest == "" {
		return ""
	}
	return c.encrypt(model.DigestOf([]byte(digest))).String()
}

func (c digestCipher) encryptInCluster(cluster *api.Cluster) {
	cluster.ConfigDigest = c.encryptText(cluster.ConfigDigest)
	cluster.Members = slices.Clone(cluster.Members)
	for i, m := range cluster.Members {
		cluster.Members[i].ConfigDigest = c.encryptText(m.ConfigDigest)
	}
}

// maskedCopies remembers the masked copy of each immutable value while that value exists. Copying once saves time, and
// lets caches compare the copies by their addresses.
type maskedCopies[T any] struct{ byOriginal sync.Map }

func (c *maskedCopies[T]) get(original *T, mask func(*T) *T) *T {
	if original == nil {
		return nil
	}
	key := weak.Make(original)
	stored, isKnown := c.byOriginal.Load(key)
	if !isKnown {
		if stored, isKnown = c.byOriginal.LoadOrStore(key, mask(original)); !isKnown {
			runtime.AddCleanup(original, func(key weak.Pointer[T]) { c.byOriginal.Delete(key) }, key)
		}
	}
	masked, _ := stored.(*T)
	return masked
}

// maskedNode is a Node without the secrets.
type maskedNode struct {
	Node
	digests digestCipher
	maskURL func(string) string // for heartbeat URLs; nil if the role may read them

	jobs     maskedCopies[model.Job]
	lastRuns maskedCopies[model.Run]
}

func (n *maskedNode) maskJob(job *model.Job) *model.Job {
	return n.jobs.get(job, func(job *model.Job) *model.Job { return settingsview.MaskJob(job, n.maskURL) })
}

func (n *maskedNode) maskRun(r *model.Run) *model.Run {
	if r == nil {
		return nil
	}
	masked := *r
	masked.Digest = n.digests.encrypt(r.Digest)
	if r.Command != "" {
		masked.Command = settingsview.Mask
	}
	return &masked
}

func (n *maskedNode) Read(ctx context.Context, stale bool) (summary.View, error) {
	view, err := n.Node.Read(ctx, stale)
	if err != nil {
		return nil, err
	}
	return maskedView{view, n}, nil
}

func (n *maskedNode) Output(ctx context.Context, ref model.TargetRef) (summary.Output, error) {
	view, err := n.Node.Read(ctx, staleRead)
	if err != nil {
		return nil, err
	}
	if r, ok := view.Run(ref.Run); ok && r.Cause == model.CauseExec {
		return nil, model.Errorf(model.CodeForbidden, "only an admin may read the output of spctl exec")
	}
	return n.Node.Output(ctx, ref)
}

func (n *maskedNode) ScanOutput(ctx context.Context, request *grep.ScanRequest) (unreadable int, err error) {
	view, err := n.Node.Read(ctx, staleRead)
	if err != nil {
		return 0, err
	}
	isExec := map[uint64]bool{}
	view.RunsOfJob(model.ExecJob, request.MaxRun+1, func(r *model.Run) bool {
		isExec[r.Num] = r.Cause == model.CauseExec
		return r.Num > request.MinRun
	})

	masked := *request
	masked.WantsRun = func(run uint64) bool { return !isExec[run] && request.WantsRun(run) }
	masked.OnMatch = func(line grep.MatchedLine) {
		if !isExec[line.Ref.Run] {
			request.OnMatch(line)
		}
	}
	return n.Node.ScanOutput(ctx, &masked)
}

func (n *maskedNode) Status(ctx context.Context) summary.NodeStatus {
	status := n.Node.Status(ctx)
	status.Members = slices.Clone(status.Members)
	for i, m := range status.Members {
		status.Members[i].ConfigDigest = n.digests.encryptText(m.ConfigDigest)
	}
	return status
}

func (n *maskedNode) JobSource(job string, definition model.Digest) string {
	return n.Node.JobSource(job, n.digests.decrypt(definition))
}

func (n *maskedNode) Start(
	ctx context.Context, by model.Actor, req model.StartRequest,
) (*model.Run, error) {
	r, err := n.Node.Start(ctx, by, req)
	return n.maskRun(r), err
}

func (n *maskedNode) Events() summary.Feed { return maskedFeed{n.Node.Events(), n.digests} }

type maskedFeed struct {
	summary.Feed
	digests digestCipher
}

func (f maskedFeed) Events(firstSeq uint64, yield func(model.Event) bool) error {
	return f.Feed.Events(firstSeq, func(e model.Event) bool {
		if e.Type == model.EventConfigApplied {
			e.Text = f.digests.encryptText(e.Text)
		}
		return yield(e)
	})
}

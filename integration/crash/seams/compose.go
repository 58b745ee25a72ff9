//go:build crashpoints

package seams

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Compose puts the crash points around a node's parts, as the environment says.
func Compose(o *app.Options) error {
	c, err := newCrash(os.Getenv)
	if err != nil {
		return err
	}
	if err := errors.Join(static(o, os.Getenv), segments(o, os.Getenv)); err != nil {
		return err
	}
	if path := os.Getenv("SP_CLOCK"); path != "" {
		o.Seams.Wall = func() time.Time { return time.Now().Add(wrongBy(path)) }
	}
	o.Seams.FSM = func(m *fsm.Store) raft.FSM { return machine{m, c} }
	o.Seams.Proposer = func(p app.Proposer) app.Proposer { return proposer{p, c} }
	o.Seams.Launcher = func(l scheduler.Launcher) scheduler.Launcher { return c.launcher(l) }
	o.Seams.Waiters = func(w scheduler.Waiters) scheduler.Waiters { return waiters{w, c} }
	o.Seams.Cluster = func(cfg *cluster.Config) {
		cfg.WrapLogStore = func(s raft.LogStore) raft.LogStore { return logStore{s, c} }
		cfg.WrapStableStore = func(s raft.StableStore) raft.StableStore { return stableStore{s, c} }
		cfg.Handler = handler(cfg.Handler, c)
	}
	o.Seams.Gateway = func(cfg *wsgateway.Config) { cfg.Leader = granter{cfg.Leader, c} }
	return nil
}

// static reads a cluster whose voters are known from the start.
func static(o *app.Options, getenv func(string) string) error {
	o.NodeID, o.ClusterID = getenv("SP_NODE_ID"), getenv("SP_CLUSTER_ID")
	for _, peer := range strings.FieldsFunc(getenv("SP_PEERS"), func(r rune) bool { return r == ',' }) {
		id, addr, ok := strings.Cut(peer, "=")
		if !ok {
			return fmt.Errorf("read SP_PEERS: %q is not id=host:port", peer)
		}
		o.Peers = append(o.Peers, cluster.Peer{ID: id, Addr: addr})
	}
	if text := getenv("SP_SNAPSHOT_LOGS"); text != "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return fmt.Errorf("read SP_SNAPSHOT_LOGS: %w", err)
		}
		o.Timings.SnapshotLogs, o.Timings.SnapshotEvery, o.Timings.TrailingLogs = n, time.Second, n/2
	}
	return nil
}

// segments makes the segments of output so small that some of them are dead before long, and has them taken for those of another
// node, which may be lacking, if the environment says so. Runs are always packed at once.
func segments(o *app.Options, getenv func(string) string) error {
	o.Seams.Machine = func(m *fsm.Options) { m.PackAtOnce = true }
	text := getenv("SP_SEGMENT_BYTES")
	if text == "" {
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return fmt.Errorf("read SP_SEGMENT_BYTES: %w", err)
	}
	fed := getenv("SP_FED") != ""
	o.Seams.Machine = func(m *fsm.Options) {
		m.PackAtOnce = true
		m.Output.SegmentBytes = n
		if fed {
			m.Output.Origin = ""
		}
	}
	return nil
}

// wrongBy reads how far the wall clock is ahead. Without the file, or while it is being written, the clock is right.
func wrongBy(path string) time.Duration {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	d, err := time.ParseDuration(strings.TrimSpace(string(b)))
	if err != nil {
		return 0
	}
	return d
}

type proposer struct {
	app.Proposer
	c *crash
}

func (p proposer) Propose(ctx context.Context, prio cluster.Priority, cmd []byte) (cluster.Result, error) {
	name := commandName(cmd)
	n, claim := p.c.number(), ""
	if _, start, err := fsm.Decode(cmd); err == nil {
		if s, ok := start.(*fsm.StartTarget); ok {
			claim = " " + claimOf(&s.Ask)
		}
	}
	p.c.mark(fmt.Sprintf("proposal %d %s%s", n, name, claim))
	p.c.hit("propose.before." + name)
	res, err := p.Proposer.Propose(ctx, prio, cmd)
	p.c.mark(fmt.Sprintf("outcome %d %s %s%s", n, name, okOr(err), claim))
	p.c.hit("propose.after." + name)
	return res, err
}

func okOr(err error) string {
	if err != nil {
		return "error"
	}
	return "ok"
}

// requests are the names of the kinds of requests to the leader, as package app numbers them.
var requests = [...]string{1: "hello", 2: "start", 3: "resume", 4: "report", 5: "lock", 6: "heard", 7: "change"}

func handler(h cluster.Handler, c *crash) cluster.Handler {
	return func(ctx context.Context, kind byte, req any) (any, error) {
		name := fmt.Sprintf("request%d", kind)
		if int(kind) < len(requests) {
			name = requests[kind]
		}
		ans, err := h(ctx, kind, req)
		c.hit("reply.before." + name)
		time.AfterFunc(replyDelay, func() { c.hit("reply.after." + name) })
		return ans, err
	}
}

// granter marks every grant on its way to a wrapper.
type granter struct {
	wsgateway.Leader
	c *crash
}

func (g granter) Start(ctx context.Context, ask saltpeter.GrantRequest) (saltpeter.GrantResponse, error) {
	ans, err := g.Leader.Start(ctx, ask)
	if err == nil && ans.Granted {
		g.c.mark("grant " + claimOf(&ask))
	}
	return ans, err
}

// claimOf names who wants to start what: a wrapper that asks again makes the same claim.
func claimOf(ask *saltpeter.GrantRequest) string {
	return fmt.Sprintf("%d/%d/%x", ask.Ref.Run, ask.Ref.Target, ask.Nonce[:4])
}

type launcher struct {
	scheduler.Launcher
	c *crash
}

// launcher puts points around a launcher, which stays what else it is.
func (c *crash) launcher(l scheduler.Launcher) scheduler.Launcher {
	own := launcher{l, c}
	summoner, summons := l.(scheduler.Prestarter)
	gatherer, gathers := l.(scheduler.BatchLauncher)
	switch {
	case summons && gathers:
		return struct {
			launcher
			scheduler.Prestarter
			scheduler.BatchLauncher
		}{own, summoner, gatherer}
	case summons:
		return struct {
			launcher
			scheduler.Prestarter
		}{own, summoner}
	}
	return own
}

// waiters has the points of what is handed to wrappers that wait.
type waiters struct {
	scheduler.Waiters
	c *crash
}

func (w waiters) Hand(ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun) []uint32 {
	w.c.hit("hand.before")
	left := w.Waiters.Hand(ctx, place, launch, run)
	w.c.hit("hand.after")
	return left
}

func (l launcher) Publish(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) error {
	l.c.hit("publish.before")
	err := l.Launcher.Publish(ctx, launch, job, window)
	l.c.hit("publish.after")
	return err
}

func (l launcher) Resolve(ctx context.Context, job saltpeter.Job, subset []string, up bool) ([]saltpeter.Resolved, error) {
	l.c.hit("resolve.before")
	found, err := l.Launcher.Resolve(ctx, job, subset, up)
	l.c.hit("resolve.after")
	return found, err
}

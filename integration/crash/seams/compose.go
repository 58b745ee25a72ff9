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

	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Install installs crash points around the parts of a node, and applies the test settings from the environment.
func Install(opts *app.Options) error {
	inj, err := newInjector(os.Getenv)
	if err != nil {
		return err
	}
	if err := errors.Join(configureStaticCluster(opts, os.Getenv), configureSegments(opts, os.Getenv)); err != nil {
		return err
	}
	if path := os.Getenv("SP_CLOCK"); path != "" {
		opts.Hooks.Wall = func() time.Time { return time.Now().Add(readClockOffset(path)) }
	}
	opts.Hooks.WrapFSM = func(m *fsm.Store) cluster.StateMachine { return crashFSM{m, inj} }
	opts.Hooks.WrapProposer = func(p app.Proposer) app.Proposer { return crashProposer{p, inj} }
	opts.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher { return crashLauncher{l, inj} }
	opts.Hooks.WrapStandbys = func(w scheduler.StandbyWrappers) scheduler.StandbyWrappers {
		return crashStandbyWrappers{w, inj}
	}
	opts.Hooks.ClusterConfig = func(cfg *cluster.Config) {
		cfg.WrapLogStore = func(s raft.LogStore) raft.LogStore { return crashLogStore{s, inj} }
		cfg.WrapStableStore = func(s raft.StableStore) raft.StableStore { return crashStableStore{s, inj} }
		cfg.Handler = wrapHandler(cfg.Handler, inj)
	}
	opts.Hooks.GatewayConfig = func(cfg *wsgateway.Config) { cfg.Leader = grantTracer{cfg.Leader, inj} }
	return nil
}

// configureStaticCluster reads the node's ID, the cluster's ID, the static peers and the snapshot threshold from the
// environment.
func configureStaticCluster(opts *app.Options, getenv func(string) string) error {
	opts.NodeID, opts.ClusterID = getenv("SP_NODE_ID"), getenv("SP_CLUSTER_ID")
	for _, peer := range strings.FieldsFunc(getenv("SP_PEERS"), func(r rune) bool { return r == ',' }) {
		id, addr, ok := strings.Cut(peer, "=")
		if !ok {
			return fmt.Errorf("read SP_PEERS: %q is not id=host:port", peer)
		}
		opts.Peers = append(opts.Peers, cluster.Peer{ID: id, Addr: addr})
	}
	if text := getenv("SP_SNAPSHOT_LOGS"); text != "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return fmt.Errorf("read SP_SNAPSHOT_LOGS: %w", err)
		}
		opts.Timings.SnapshotLogs = n
		opts.Timings.SnapshotEvery = time.Second
		opts.Timings.TrailingLogs = n / 2
	}
	return nil
}

// configureSegments adjusts how the node stores runs and output, so that a short test exercises more of that code:
//
//   - Finished runs are packed into their compact form immediately.
//   - SP_SEGMENT_BYTES, if set, is the size of the output segment files. With small ones, some soon hold only output
//     that has been dropped.
//   - If SP_FED is set too, the node treats its own snapshots as received from another node. A segment that it lacks
//     then counts as missing rather than as damage.
func configureSegments(opts *app.Options, getenv func(string) string) error {
	opts.Hooks.FSMOptions = func(m *fsm.Options) { m.CompactRunsAtOnce = true }
	text := getenv("SP_SEGMENT_BYTES")
	if text == "" {
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return fmt.Errorf("read SP_SEGMENT_BYTES: %w", err)
	}
	treatAsReceived := getenv("SP_FED") != ""
	opts.Hooks.FSMOptions = func(m *fsm.Options) {
		m.CompactRunsAtOnce = true
		m.Output.SegmentBytes = n
		if treatAsReceived {
			m.Output.Origin = ""
		}
	}
	return nil
}

// readClockOffset returns how far the wall clock is ahead, according to the file at path. It returns 0 if the file is
// missing or only partly written.
func readClockOffset(path string) time.Duration {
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

type crashProposer struct {
	app.Proposer
	injector *injector
}

func (p crashProposer) Propose(ctx context.Context, prio cluster.Priority, cmd []byte) (cluster.ProposalResult, error) {
	name := commandName(cmd)
	id, claim := p.injector.nextMarkerID(), ""
	if _, decoded, err := fsm.Decode(cmd); err == nil {
		if start, ok := decoded.(*fsm.StartTarget); ok {
			claim = " " + claimID(&start.Request)
		}
	}
	p.injector.writeMarker(fmt.Sprintf("proposal %d %s%s", id, name, claim))
	p.injector.hit("propose.before." + name)
	res, err := p.Proposer.Propose(ctx, prio, cmd)
	p.injector.writeMarker(fmt.Sprintf("outcome %d %s %s%s", id, name, outcomeText(err), claim))
	p.injector.hit("propose.after." + name)
	return res, err
}

func outcomeText(err error) string {
	if err != nil {
		return "error"
	}
	return "ok"
}

// requestNames maps each kind of request to the leader to its name. The numbers must match those in package app.
var requestNames = [...]string{1: "hello", 2: "start", 3: "resume", 4: "report", 5: "lock", 6: "heard", 7: "change"}

// wrapHandler adds the crash points "reply.before" and "reply.after" to the leader's request handler.
func wrapHandler(h cluster.Handler, inj *injector) cluster.Handler {
	return func(ctx context.Context, kind byte, req any) (any, error) {
		name := fmt.Sprintf("request%d", kind)
		if int(kind) < len(requestNames) {
			name = requestNames[kind]
		}
		resp, err := h(ctx, kind, req)
		inj.hit("reply.before." + name)
		time.AfterFunc(replyDelay, func() { inj.hit("reply.after." + name) })
		return resp, err
	}
}

// grantTracer writes a marker to the output of strace for each grant (a wrapper's permission to start its command),
// before the grant is sent to the wrapper.
type grantTracer struct {
	wsgateway.Leader
	injector *injector
}

func (g grantTracer) Start(ctx context.Context, req model.GrantRequest) (model.GrantResponse, error) {
	resp, err := g.Leader.Start(ctx, req)
	if err == nil && resp.Granted {
		g.injector.writeMarker("grant " + claimID(&req))
	}
	return resp, err
}

// claimID returns an ID for a wrapper's request to start its command. It consists of the run, the target and the random
// nonce that identifies the wrapper, so a repeated request has the same ID.
func claimID(req *model.GrantRequest) string {
	return fmt.Sprintf("%d/%d/%x", req.Ref.Run, req.Ref.Target, req.Nonce[:4])
}

// crashLauncher adds crash points to a launcher.
type crashLauncher struct {
	scheduler.Launcher
	injector *injector
}

// crashStandbyWrappers adds crash points before and after a launch is dispatched to standby wrappers.
type crashStandbyWrappers struct {
	scheduler.StandbyWrappers
	injector *injector
}

func (w crashStandbyWrappers) Deliver(
	ctx context.Context, wrapperPath string, launch *model.Launch, run model.LaunchedRun,
) []uint32 {
	w.injector.hit("hand.before")
	undelivered := w.StandbyWrappers.Deliver(ctx, wrapperPath, launch, run)
	w.injector.hit("hand.after")
	return undelivered
}

func (l crashLauncher) Publish(
	ctx context.Context, launch *model.Launch, job *model.Job, window time.Duration,
) error {
	l.injector.hit("publish.before")
	err := l.Launcher.Publish(ctx, launch, job, window)
	l.injector.hit("publish.after")
	return err
}

func (l crashLauncher) Resolve(
	ctx context.Context, job model.Job, subset []string, up bool,
) ([]model.ResolvedMachine, error) {
	l.injector.hit("resolve.before")
	machines, err := l.Launcher.Resolve(ctx, job, subset, up)
	l.injector.hit("resolve.after")
	return machines, err
}

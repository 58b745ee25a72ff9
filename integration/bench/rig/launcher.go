package rig

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/scheduler"
)

// fakeLauncher resolves targets like the local launcher, but starts no real wrappers.
type fakeLauncher struct {
	scheduler.Launcher
	node *nodeRole
}

func (l fakeLauncher) Publish(
	ctx context.Context, launch *model.Launch, _ *model.Job, window time.Duration,
) error {
	switch l.node.spec.Publish {
	case PublishAsEvent:
		return l.node.emitLaunch(launch, window, 0)
	case PublishStandby:
		sleep.For(ctx, l.node.spec.MasterDelay)
		return l.node.emitLaunch(launch, window, saltDelay)
	case PublishInstantResults:
		// Use the node's context, because the one passed to Publish ends as soon as every machine has its grant.
		l.node.running.Go(func() {
			if err := l.node.completeLaunch(l.node.ctx, launch); err != nil && l.node.ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "error: answer", launch.RunID, err)
			}
		})
	}
	return nil
}

// emitLaunch sends the parent process what the wrappers of a launch need, including its start token.
func (n *nodeRole) emitLaunch(launch *model.Launch, window, delay time.Duration) error {
	id := launch.ID.String()
	clusterID, err := n.clusterID()
	if err != nil {
		return err
	}
	token := n.keyring.StartToken(n.store.Load().View().Epoch(), clusterID, id)
	n.emit("launch", LaunchInfo{
		Job: launch.Job, Launch: id, Token: token, Machines: launch.Machines, Window: window, Delay: delay,
	})
	return nil
}

// PingMachines implements scheduler.Launcher. No machine responds, because none exists.
func (l fakeLauncher) PingMachines(context.Context, []string, func(string)) error { return nil }

// StandbyKey implements scheduler.Launcher. It keeps the local launcher from starting real standby wrappers.
func (fakeLauncher) StandbyKey(*model.Job) string { return "" }

const (
	maxConcurrentGrants = 512       // grant requests in flight
	maxReportResults    = 512       // results in one report command
	outputChunkSize     = 16 << 10  // bytes
	maxReportBytes      = 192 << 10 // output in one report command, the same limit as in the gateway
)

// completeLaunch takes the place of a launch's wrappers, without using the network. For every machine, it commits the
// grant (the permission to start the command), the output and the result.
func (n *nodeRole) completeLaunch(ctx context.Context, launch *model.Launch) error {
	var g errgroup.Group
	g.SetLimit(maxConcurrentGrants)
	for i := range launch.Machines {
		g.Go(func() error { return n.commitGrant(ctx, launch, i) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return n.commitResults(ctx, launch)
}

func (n *nodeRole) commitGrant(ctx context.Context, launch *model.Launch, i int) error {
	ref := model.TargetRef{Run: launch.Run, Target: launch.Targets[i]}
	machine := launch.Machines[i]
	info := model.WrapperInfo{
		Launch: launch.ID, Machine: machine, BootID: "boot-" + machine, Host: machine, Version: "bench",
	}
	req := model.GrantRequest{Ref: ref, Nonce: nonceFor(ref), RequestNum: 1, Wrapper: info}
	res, err := n.commit(ctx, cluster.High, &fsm.StartTarget{Request: req})
	if err != nil {
		return err
	}
	if !res.(fsm.GrantResult).Granted {
		return fmt.Errorf("start of %+v refused: %s", ref, res.(fsm.GrantResult).Refusal)
	}
	return nil
}

func nonceFor(ref model.TargetRef) model.Nonce {
	b := binary.BigEndian.AppendUint64(nil, ref.Run)
	return sha256.Sum256(binary.BigEndian.AppendUint32(b, ref.Target))
}

// commitResults commits the output and result of every target of a launch, in commands of the same size as the
// gateway's.
func (n *nodeRole) commitResults(ctx context.Context, launch *model.Launch) error {
	outputBytes := 0
	if launch.Job == OutputJob {
		outputBytes = n.spec.Output
	}
	var batch []model.Report
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		_, err := n.commit(ctx, cluster.Low, &fsm.Report{Reports: batch})
		batch = batch[:0]
		return err
	}
	for _, target := range launch.Targets {
		ref := model.TargetRef{Run: launch.Run, Target: target}
		seq := uint64(1)
		for remaining := outputBytes; remaining > 0; remaining -= maxReportBytes {
			var updates []model.Update
			for batched := 0; batched < min(remaining, maxReportBytes); batched += outputChunkSize {
				updates = append(updates, model.Update{
					Kind:     model.UpdateOutput,
					Seq:      seq,
					AtMillis: seq,
					Data:     randomChunk(min(outputChunkSize, outputBytes), seq == 1),
				})
				seq++
			}
			batch = append(batch, model.Report{Ref: ref, Nonce: nonceFor(ref), Updates: updates})
			if err := flush(); err != nil {
				return err
			}
		}
		batch = append(batch, model.Report{
			Ref:   ref,
			Nonce: nonceFor(ref),
			Updates: []model.Update{
				{Kind: model.UpdateStarted}, {Kind: model.UpdateResult, Seq: seq, Code: int(n.exitCode.Load())},
			},
		})
		if len(batch) == maxReportResults {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// commit proposes a command and returns its result. It retries for as long as the outcome is unknown.
func (n *nodeRole) commit(ctx context.Context, priority cluster.Priority, c fsm.Command) (any, error) {
	b, err := fsm.Encode(n.envelope(), c)
	if err != nil {
		return nil, err
	}
	for {
		res, err := n.clusterNode.Load().Propose(ctx, priority, b)
		if err == nil {
			if r, rejected := res.Value.(*fsm.Refusal); rejected {
				return nil, r.AsError()
			}
			return res.Value, nil
		}
		if !errors.Is(err, cluster.ErrUnknown) || ctx.Err() != nil {
			return nil, err
		}
	}
}

// machineSeed returns the FleetSpec.Seed with which the node accepts a fleet of any size.
func (n *nodeRole) machineSeed(int) (any, error) {
	text, err := os.ReadFile(n.keyFile)
	if err != nil {
		return nil, err
	}
	clusterKeys, err := keys.Parse(text)
	if err != nil {
		return nil, err
	}
	return clusterKeys[0][:], nil
}

// MachineName returns the name of the i-th simulated machine.
func MachineName(i int) string { return fmt.Sprintf("m-%d", i) }

// MachineNames returns the names of the first n simulated machines.
func MachineNames(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = MachineName(i)
	}
	return names
}

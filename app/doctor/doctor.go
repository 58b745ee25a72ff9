// Package doctor diagnoses problems on the path from the nodes to the machines and suggests fixes. A [Doctor] queries
// the Salt masters, minions and wrappers, and turns their responses into checks.
//
// Every goroutine ends before the call that started it returns. A diagnosis never starts a job's command. The
// wrappers that it runs only inspect their own host.
package doctor

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/saltclient"
)

// diagnoseTimeout limits a whole diagnosis. It is shorter than spctl's default timeout.
const diagnoseTimeout = 27 * time.Second

// maxServerHosts is the maximum number of distinct hosts to check from the jobs' saltpeter_server_host settings.
const maxServerHosts = 8

// Doctor diagnoses the Salt masters, machines and wrappers of a cluster. All fields except RecordDialResults are
// required.
type Doctor struct {
	ClusterID string
	State     *fsm.Store
	Salt      *launchers.Connections
	Peers     *peer.Client
	// Leader returns the leader's ID and whether this node is the leader. The ID is empty if no leader is known.
	Leader func() (id string, self bool)
	// Nodes returns the status of all nodes.
	Nodes func(context.Context) api.Cluster
	// HostReports returns the members' reports by node ID. It may be nil.
	HostReports func(context.Context) map[string]health.HostReport
	// GatewayURLs returns the gateway URLs that a job's wrappers may dial.
	GatewayURLs func(*model.Job) []string
	// Secrets returns what a wrapper needs to connect to a node: a token, and a pin that identifies the node's
	// certificate.
	Secrets func(model.LaunchID) (token, pin string, err error)
	// HasStandby reports whether a standby wrapper with that path is waiting on the machine, as far as this node knows.
	HasStandby func(machine, wrapperPath string) bool
	// RecordDialResults stores which gateways a machine has reached. Without results, it forgets the earlier ones.
	RecordDialResults func(ctx context.Context, machine string, dialed []wire.DialCheckResult)
	// Lookup resolves a host name.
	Lookup func(ctx context.Context, host string) ([]string, error)
	Wall   func() time.Time
	Log    *slog.Logger
}

// Diagnose runs the cluster-wide checks and checks each of the given machines. The cluster-wide checks run on this
// node. The machine checks run on the leader, because that is the node that sends commands to the machines.
func (d *Doctor) Diagnose(ctx context.Context, machines []string) (api.Health, error) {
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	const includeCluster = true
	f, machineChecks, err := d.runChecks(ctx, includeCluster, machines)
	if err != nil {
		return api.Health{}, err
	}
	f.Findings = append(f.Findings, machineChecks...)
	return f.Health(), nil
}

// runChecks checks the given machines. If includeCluster is true, it runs the cluster-wide checks at the same time. The
// first return value holds the cluster-wide findings.
func (d *Doctor) runChecks(
	ctx context.Context, includeCluster bool, machines []string,
) (f findings, machineChecks []api.Check, err error) {
	var wg sync.WaitGroup
	var targets findings
	wg.Go(func() { d.checkJobTargets(ctx, &targets, machines) })
	if includeCluster {
		wg.Go(func() { d.runClusterChecks(ctx, &f) })
	}
	if len(machines) > 0 {
		machineChecks, err = d.diagnoseOnLeader(ctx, machines)
	}
	wg.Wait()
	f.Findings = append(f.Findings, targets.Findings...)
	return f, machineChecks, err
}

// runClusterChecks checks everything that all machines depend on: the launcher, the gateway addresses and the nodes'
// clocks.
func (d *Doctor) runClusterChecks(ctx context.Context, f *findings) {
	settings := d.State.View().Settings()
	usesSalt := settings.Launcher == model.LauncherSalt
	if usesSalt {
		usesKeyAuth := settings.WrapperIdentity != model.IdentityToken
		states := d.Salt.Client.DiagnoseMasters(ctx, usesKeyAuth)
		// Only the leader knows through which masters the minions respond.
		for _, m := range d.Salt.Masters(ctx) {
			if i := slices.IndexFunc(states, func(s saltclient.MasterState) bool { return s.Name == m.Name }); i >= 0 {
				states[i].NoMinionReplies = m.Silent // the master works, but no minion responds through it
			}
		}
		f.checkMasters(states)
		f.checkMastersShareKeys(d.Salt.Client.AcceptedMinions(ctx))
		f.checkIdentityMode(settings.WrapperIdentity)
	} else {
		f.addLocalLauncherFinding()
	}

	paths, urls := d.wrapperPathsAndGatewayURLs()
	if !usesSalt {
		d.checkLocalWrappers(ctx, f, paths, urls)
	}
	f.checkGatewayURLs(ctx, urls, usesSalt, d.Lookup)
	clusterStatus := d.Nodes(ctx)
	f.checkNodeClocks(&clusterStatus)
	f.checkNodeLinks(&clusterStatus)
	f.checkNodeStates(&clusterStatus)
	if d.HostReports != nil {
		f.checkNodeFiles(&clusterStatus, d.HostReports(ctx))
	}
}

// wrapperPathsAndGatewayURLs returns the paths of the wrapper binaries that jobs use, the most common first. There is
// always at least one path. It also returns the URLs at which those wrappers connect to the nodes.
func (d *Doctor) wrapperPathsAndGatewayURLs() (paths, urls []string) {
	// Count the jobs that use each path. Jobs with the same ServerHost dial the same URLs, so keep one job for
	// each.
	jobsByPath := map[string]int{}
	var sampleJobs []*model.Job
	const fromFirstJob = ""
	d.State.View().Jobs(fromFirstJob, func(status model.JobStatus) bool {
		j := status.Job
		if !j.UseWrapper || j.StartMode == model.StartDirect {
			return true // go on to the next job
		}
		jobsByPath[j.WrapperPath]++
		sameHost := func(other *model.Job) bool { return other.ServerHost == j.ServerHost }
		if len(sampleJobs) < maxServerHosts && !slices.ContainsFunc(sampleJobs, sameHost) {
			sampleJobs = append(sampleJobs, j)
		}
		return true
	})
	if len(jobsByPath) == 0 {
		// No job uses a wrapper, so check the defaults.
		jobsByPath[model.WrapperPath] = 1
		sampleJobs = append(sampleJobs, new(model.Job))
	}

	paths = slices.SortedFunc(maps.Keys(jobsByPath), func(a, b string) int {
		mostUsedFirst := cmp.Compare(jobsByPath[b], jobsByPath[a])
		return cmp.Or(mostUsedFirst, cmp.Compare(a, b))
	})
	for _, j := range sampleJobs {
		for _, u := range d.GatewayURLs(j) {
			if !slices.Contains(urls, u) {
				urls = append(urls, u)
			}
		}
	}
	return paths, urls
}

// findings collects the check results of one diagnosis.
type findings struct{ health.Findings }

const (
	// noHint is the hint of a finding that offers no advice.
	noHint = ""
	// allNodes is used in place of a node name when a finding is not specific to one node.
	allNodes = ""
)

// addOK adds a finding that the cluster passed the named check.
func (f *findings) addOK(check, format string, args ...any) {
	f.Add(api.LevelOK, check, allNodes, noHint, format, args...)
}

// addProblem adds a warning or failure that applies to the whole cluster. The format and args arguments describe the
// problem, and hint says how to fix it.
func (f *findings) addProblem(level, check, hint, format string, args ...any) {
	f.Add(level, check, allNodes, hint, format, args...)
}

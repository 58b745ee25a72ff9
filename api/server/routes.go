package server

import (
	"maps"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// routes has all that the API serves, by method and path below /api/v1. A name in braces stands for any segment of the path.
// /api/v1/openapi.json is generated from it.
func (s *Server) routes() map[string]route {
	all := map[string]route{
		// Jobs.
		"GET jobs":                waiting((*call).listJobs, paged("group", "name")...).says("List the jobs in force", api.Page[api.Job]{}),
		"GET jobs/{job}":          waiting((*call).getJob).says("Show a job", api.Job{}),
		"GET jobs/{job}/next":     reading((*call).nextTicks, "n", "after").says("List when a job is due next", cronexpr.Explanation{}),
		"GET jobs/{job}/skips":    waiting((*call).listSkips, paged()...).says("List when a job was due and did not run, and why", api.Page[api.Skip]{}),
		"GET jobs/{job}/runs":     waiting((*call).listRuns, paged(runFilters[1:]...)...).says("List the runs of a job, newest first", api.Page[api.Run]{}),
		"POST jobs/{job}/runs":    taking(NeedStart, (*call).startRun).says("Start a run", api.Run{}, `{"note": "again", "machines": ["db07"]}`),
		"POST jobs/{job}/pause":   taking(NeedMaintenance, (*call).pauseJob).says("Pause a job", api.Window{}, `{"for": "2h", "reason": "why"}`),
		"POST jobs/{job}/resume":  acting(NeedMaintenance, (*call).resumeJob).says("End the pause of a job", api.Lifted{}),
		"PUT jobs/{job}/known":    taking(NeedMaintenance, (*call).putKnown).says("Say that a job's failure is known, until its next success", api.KnownJob{}, `{"remark": "disk is ordered"}`),
		"DELETE jobs/{job}/known": acting(NeedMaintenance, (*call).deleteKnown).says("Take back that a job's failure is known", api.KnownJob{}),
		"GET skips":               waiting((*call).allSkips, paged("group", "reason", "since", "until")...).says("List what was due and did not run, over all jobs, newest first", api.Page[api.JobSkip]{}),
		"POST schedule/explain":   route{handle: (*call).explain, takes: api.ExplainBody{}, access: NeedRead}.says("Say what a schedule means", cronexpr.Explanation{}, `{"expr": "0 2 * * *"}`),

		// Runs.
		"GET runs":       waiting((*call).listRuns, paged(runFilters...)...).says("List runs, newest first", api.Page[api.Run]{}),
		"GET runs/{run}": waiting((*call).getRun).says("Show a run", api.Run{}),
		"GET runs/{run}/groups": summed(func(c *call, sc *summary.Scene) (any, error) {
			return sc.Run(c.r.Context(), c.r.PathValue("run"), c.params["q"])
		}, "q").says("List a run's machines in groups of the same outcome and output", api.RunDetail{}),
		"GET runs/{run}/machines/{machine}/new-lines": summed(func(c *call, sc *summary.Scene) (any, error) {
			return sc.NewLines(c.r.Context(), c.r.PathValue("run"), c.r.PathValue("machine"))
		}).says("List the lines of a machine's output that the job's last success did not print", api.NewLines{}),
		"POST runs/{run}/kill":                     taking(NeedKill, (*call).killRun).says("Kill a run, or some machines of it", api.Killed{}, `{}`),
		"GET runs/{run}/machines":                  waiting((*call).listMachines, paged("state")...).says("List the machines of a run", api.Page[api.Machine]{}),
		"GET runs/{run}/machines/{machine}":        reading((*call).getMachine).says("Show a machine of a run", api.Machine{}),
		"POST runs/{run}/machines/{machine}/kill":  acting(NeedKill, (*call).killMachine).says("Kill the command on one machine", api.Killed{}),
		"GET runs/{run}/machines/{machine}/output": following((*call).getOutput, "format", "offset", "tail", "limit", "follow").says("Give the output of a machine", api.OutputPiece{}),
		"POST exec":     taking(needExec, (*call).exec).says("Run a single command on machines", api.Run{}, `{"command": "uptime", "targets": ["web-*"]}`),
		"GET resources": waiting((*call).listResources, paged()...).says("Show who holds places of the resources, and who waits for them", api.Page[api.ResourceUse]{}),
		"GET machines":  reading((*call).listFleet, paged()...).says("List the machines that are known", api.Page[api.FleetMachine]{}),

		// Output of many runs.
		"GET search":   following((*call).search, searchParams("lines", "format")...).says("Find the runs whose output matches, newest first", api.Found{}),
		"GET messages": following((*call).getMessages, searchParams()...).says("Group matching lines, or the last lines of failed machines, by message", api.Messages{}),

		// People.
		"GET activity":        reading((*call).getActivity, paged("person", "kind", "group")...).says("List what people did, newest first; tokens only for those who may list them", api.Activity{}),
		"GET summaries/names": summed(func(c *call, sc *summary.Scene) (any, error) { return sc.Names(c.r.Context(), c.params["q"]) }, "q").says("Find a few jobs, machines and runs by a part of their name", api.Names{}),

		// What pages are made of.
		"GET overview":             waiting((*call).getOverview, "group", "new_since").says("Sum up how things are", api.Overview{}),
		"GET summaries/jobs":       waiting((*call).getJobSummaries, paged("q", "state", "group")...).says("Sum up how jobs have been doing", api.JobList{}),
		"GET summaries/jobs/{job}": summed(func(c *call, sc *summary.Scene) (any, error) { return sc.Job(c.r.Context(), c.r.PathValue("job")) }).says("Sum up how a job has been doing", api.JobDetail{}),
		"GET summaries/machines":   waiting((*call).getMachineSummaries, "q", "state", "group").says("Sum up how machines have been doing", api.MachineList{}),
		"GET summaries/machines/{machine}": summed(func(c *call, sc *summary.Scene) (any, error) {
			return sc.Machine(c.r.Context(), c.r.PathValue("machine"), c.params["group"])
		}, "group").says("Sum up how a machine has been doing", api.MachineSummary{}),
		"GET summaries/runs":          reading((*call).countRuns, append([]string{"cursor"}, runFilters...)...).says("Count runs by state, and say how far back the history reaches", api.RunCounts{}),
		"GET summaries/failures":      reading((*call).rankMachines, append([]string{"limit"}, runFilters...)...).says("Rank the machines that fail where others don't", api.MachineRanking{}),
		"GET summaries/maintenance":   waiting((*call).listWindowDetails).says("List maintenances and pauses with what they cover", api.Page[api.WindowDetail]{}),
		"GET summaries/config":        summed(func(c *call, sc *summary.Scene) (any, error) { return sc.Config(c.r.Context()), nil }).says("Show the configuration, and what is wrong in the files", api.ConfigDetail{}),
		"GET summaries/timeline":      waiting((*call).getTimeline, "from", "to", "q", "group").says("Sum up what happened in a stretch of time, and what will", api.Timeline{}),
		"GET summaries/plan":          reading((*call).getPlan, "from", "to", "q", "group").says("List what will run, by the hour and with collisions; by default in the next 24 hours", api.Plan{}),
		"GET coverage/{scope}":        reading((*call).getImpact, "until").says("Say what a maintenance would keep from starting", api.Impact{}),
		"GET coverage/{scope}/{name}": reading((*call).getImpact, "until").says("Say what a maintenance would keep from starting", api.Impact{}),

		// The node, its configuration and who may ask.
		"GET status":                        reading((*call).getStatus).says("Show how the answering node is", api.Status{}),
		"GET version":                       reading((*call).getVersion).says("Show the answering node's version", api.Version{}),
		"GET openapi.json":                  open((*call).openapi).says("Give this description", map[string]any{}),
		"GET events":                        following((*call).getEvents, "topics", "since", "follow").says("Stream what happens", anyEvents),
		"GET notifications":                 summed(func(_ *call, sc *summary.Scene) (any, error) { return sc.Notifications(), nil }).says("Show what people are told, and how far that has come", api.Notifications{}),
		"POST notifications/{channel}/test": acting(NeedDiagnose, func(c *call) error { return c.tell(c.tryChannel(c.r.PathValue("channel"))) }).says("Have every node send a test message to a channel", api.ChannelTested{}),
		"GET config":                        waiting((*call).getSource).says("Show what is in force, and where it came from", api.ConfigSource{}),
		"PUT config":                        route{handle: (*call).pushConfig, takes: api.PushBody{}, access: NeedCluster}.says("Put files into force in the place of the nodes' own", api.ConfigPushed{}, `{"files": [{"name": "jobs.yaml", "text": "saltpeter_config: {}"}], "from": 7, "dry_run": true}`),
		"POST config/files":                 taking(NeedCluster, (*call).useFiles).says("Have the nodes' files count again after a push", api.Reloaded{}, `{"from": 7, "dry_run": true}`),
		"GET config/history":                waiting((*call).listRevisions, paged()...).says("List the revisions of the configuration, newest first", api.Page[api.Revision]{}),
		"POST config/reload":                taking(NeedCluster, (*call).reloadConfig).says("Have the leader read its files at once", api.Reloaded{}, `{}`),
		"GET auth/me":                       reading((*call).whoami).says("Say who asks", api.Whoami{}),
		"GET tokens":                        waiting((*call).listTokens, paged("all")...).needs(needTokens).says("List the tokens", api.Page[api.Token]{}),
		"POST tokens":                       taking(needTokens, (*call).createToken).says("Make a token", api.Token{}, `{"name": "ci", "role": "viewer"}`),
		"DELETE tokens/{token}":             acting(needTokens, (*call).revokeToken).says("Revoke a token; any role may revoke the token that the request brings", api.Token{}),

		// Outside /api/v1, for load balancers and for Prometheus.
		"GET /healthz": open((*call).healthz, "verbose").says("Say whether this process works", anyText),
		"GET /readyz":  open((*call).readyz, "verbose", "max_lag", "leaderless").says("Say whether this node should get requests", anyText),
		"GET /leader":  open((*call).leader, "verbose").says("Say whether this node leads", anyText),
	}
	maintenance := map[string]route{
		"GET ":    waiting((*call).getWindows, paged("all")...).says("List the active maintenances", api.Page[api.Window]{}),
		"PUT ":    route{handle: (*call).putWindow, takes: api.MaintenanceBody{}, access: NeedMaintenance}.says("Begin or plan a maintenance", api.Maintenance{}, `{"for": "2h"}`),
		"DELETE ": route{handle: (*call).deleteWindow, access: NeedMaintenance}.says("End a maintenance", api.Lifted{}),
	}
	for method, rt := range maintenance {
		for _, path := range []string{"maintenance", "maintenance/{scope}", "maintenance/{scope}/{name}"} {
			all[method+path] = rt
		}
	}
	if s.cfg.Cluster != nil {
		maps.Copy(all, map[string]route{
			"GET cluster":        reading(func(c *call) error { return c.tell(s.cfg.Cluster.Cluster(c.r.Context())) }).says("Show how all nodes are", api.Cluster{}),
			"GET cluster/health": reading(func(c *call) error { return c.tell(s.cfg.Cluster.Health(c.r.Context())) }).says("List what somebody should do something about", api.Health{}),
			"POST cluster/init": taking(NeedCluster, func(c *call, body api.ForceBody) error {
				return c.tell(s.cfg.Cluster.Init(c.r.Context(), c.by, body.Force))
			}).says("Make this node the first of a cluster", api.ClusterBegun{}, `{}`),
			"POST cluster/moved": acting(NeedCluster, func(c *call) error { return c.tell(s.cfg.Cluster.Moved(c.r.Context(), c.by)) }).says("Say that this node has moved, and that no copy of its data directory runs", api.Member{}),
			"POST cluster/leave": taking(NeedCluster, func(c *call, body api.ForceBody) error {
				return c.tell(s.cfg.Cluster.Leave(c.r.Context(), c.by, body.Force))
			}).says("Take this node out of its cluster", api.Removed{}, `{}`),
			"POST cluster/transfer-leader": taking(NeedCluster, func(c *call, body api.ToBody) error {
				return c.tell(s.cfg.Cluster.Transfer(c.r.Context(), c.by, body.To))
			}).says("Hand the leadership to another node", api.Transferred{}, `{}`),
			"DELETE cluster/members/{node}": route{handle: (*call).removeMember, params: []string{"force"}, access: NeedCluster}.says("Take a node out of the cluster", api.Removed{}),
		})
	}
	if s.cfg.Machines != nil {
		maps.Copy(all, map[string]route{
			"GET jobs/{job}/targets":  reading(func(c *call) error { return c.targetsOf(false) }).says("List the machines that a job matches now", api.JobTargets{}),
			"POST jobs/{job}/targets": acting(NeedDiagnose, func(c *call) error { return c.targetsOf(true) }).says("List the machines that a job matches now, and ask them who is up", api.JobTargets{}),
			"POST targets":            route{handle: (*call).matchTargets, takes: api.TargetsBody{}, access: needMatch}.says("List the machines that an expression matches", api.Matched{}, `{"targets": ["db*"]}`),
			"POST doctor":             taking(NeedDiagnose, (*call).diagnose).says("Look for faults on the way to machines", api.Diagnosis{}, `{}`),
		})
	}
	if s.cfg.Backups != nil {
		maps.Copy(all, map[string]route{
			"GET snapshot": following((*call).saveSnapshot, "output").needs(NeedCluster).says("Save a backup", anyBytes),
			"PUT snapshot": route{handle: (*call).restoreSnapshot, params: []string{"dry_run", "foreign"}, takes: anyBytes, access: NeedCluster, stream: true}.says("Restore a backup", api.Restored{}, "backup"),
		})
	}
	if s.cfg.Metrics != nil {
		all["GET /metrics"] = reading((*call).serveMetrics).says("Give metrics for Prometheus", anyText)
	}
	return all
}

// parameters describes what may stand in a query, by name.
var parameters = map[string]struct {
	kind any // a value of its type
	text string
}{
	"consistency": {"", "strong: every change that was confirmed before; stale: what this node knows, also without a leader"},
	"limit":       {0, "how many items at most"},
	"cursor":      {"", "next_cursor of the page before"},
	"wait":        {"", "how long to wait for a change, as 30s"},
	"index":       {0, "wait for a change after this index"},
	"from":        {api.Time(0), "from this time on"},
	"to":          {api.Time(0), "until this time"},
	"group":       {"", "only this group of jobs"},
	"job":         {"", "only this job; several with commas between, wildcards as in backup-*"},
	"outcome":     {"", "only runs in which a machine has one of these states, with commas between; with machine: one of those machines"},
	"cause":       {"", "only runs with these causes, with commas between"},
	"person":      {"", "only what this person did; of runs, those that they started or killed"},
	"kind":        {"", "only these kinds of actions, with commas between"},
	"name":        {"", "only those with this text in their names; wildcards as in web-*"},
	"state":       {"", "only these states, with commas between; unfinished: all that are no outcome"},
	"machine":     {"", "only those with this machine; several with commas between, wildcards as in web-*"},
	"reason":      {"", "only these reasons, with commas between"},
	"since":       {"", "only from then on: a time, or the id of an event"},
	"new_since":   {api.Time(0), "failures that began after this time are new: 24 hours ago unless given"},
	"until":       {api.Time(0), "only what began before"},
	"after":       {api.Time(0), "only after this time"},
	"n":           {0, "how many"},
	"all":         {false, "also what has ended or is to come"},
	"q":           {"", "only what has this text"},
	"regexp":      {false, "q is a regular expression (RE2)"},
	"ignore_case": {false, "ignore upper and lower case in q"},
	"lines":       {0, "how many matching lines to give of each run: 10 unless given, at most 1000"},
	"format":      {"", "json, raw or sse"},
	"offset":      {0, "in bytes"},
	"tail":        {0, "only the last lines, so many"},
	"follow":      {false, "go on with what comes"},
	"force":       {false, "also if no node may fail afterwards"},
	"output":      {false, "also the output of runs"},
	"dry_run":     {false, "change nothing"},
	"foreign":     {false, "also the backup of another cluster"},
	"topics":      {"", "only these topics, with commas between"},
	"verbose":     {false, "say why"},
	"max_lag":     {0, "how many changes may still have to be applied"},
	"leaderless":  {0, "for how many seconds a node may know of no leader and be ready"},
}

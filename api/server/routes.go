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
		"GET jobs":                waiting((*call).listJobs, paged("group", "name")...).says("List the active jobs", api.Page[api.Job]{}),
		"GET jobs/{job}":          waiting((*call).getJob).says("Show a job", api.Job{}),
		"GET jobs/{job}/next":     reading((*call).nextTicks, "n", "after").says("List a job's next scheduled times", cronexpr.Explanation{}),
		"GET jobs/{job}/skips":    waiting((*call).listSkips, paged()...).says("List a job's skipped times, with reasons", api.Page[api.Skip]{}),
		"GET jobs/{job}/runs":     waiting((*call).listRuns, paged(runFilters[1:]...)...).says("List the runs of a job, newest first", api.Page[api.Run]{}),
		"POST jobs/{job}/runs":    taking(NeedStart, (*call).startRun).says("Start a run", api.Run{}, `{"note": "again", "machines": ["db07"]}`),
		"POST jobs/{job}/pause":   taking(NeedMaintenance, (*call).pauseJob).says("Pause a job", api.Window{}, `{"for": "2h", "reason": "why"}`),
		"POST jobs/{job}/resume":  acting(NeedMaintenance, (*call).resumeJob).says("Resume a paused job", api.Lifted{}),
		"PUT jobs/{job}/known":    taking(NeedMaintenance, (*call).putKnown).says("Mark a job's failure as known until its next success", api.KnownJob{}, `{"remark": "disk is ordered"}`),
		"DELETE jobs/{job}/known": acting(NeedMaintenance, (*call).deleteKnown).says("Clear a job's known failure", api.KnownJob{}),
		"GET skips":               waiting((*call).allSkips, paged("group", "reason", "since", "until")...).says("List the skipped times of all jobs, newest first", api.Page[api.JobSkip]{}),
		"POST schedule/explain":   route{handle: (*call).explain, takes: api.ExplainBody{}, access: NeedRead}.says("Explain a schedule", cronexpr.Explanation{}, `{"expr": "0 2 * * *"}`),

		// Runs.
		"GET runs":       waiting((*call).listRuns, paged(runFilters...)...).says("List runs, newest first", api.Page[api.Run]{}),
		"GET runs/{run}": waiting((*call).getRun).says("Show a run", api.Run{}),
		"GET runs/{run}/groups": summed(func(c *call, sc *summary.Summarizer) (any, error) {
			return sc.Run(c.r.Context(), c.r.PathValue("run"), c.params["q"])
		}, "q").says("List a run's machines, grouped by outcome and output", api.RunDetail{}),
		"GET runs/{run}/machines/{machine}/new-lines": summed(func(c *call, sc *summary.Summarizer) (any, error) {
			return sc.NewLines(c.r.Context(), c.r.PathValue("run"), c.r.PathValue("machine"))
		}).says("List the lines of a machine's output that the job's last success did not print", api.NewLines{}),
		"POST runs/{run}/kill":                     taking(NeedKill, (*call).killRun).says("Kill a run, on all or some of its machines", api.Killed{}, `{}`),
		"GET runs/{run}/machines":                  waiting((*call).listMachines, paged("state")...).says("List the machines of a run", api.Page[api.Machine]{}),
		"GET runs/{run}/machines/{machine}":        reading((*call).getMachine).says("Show a machine of a run", api.Machine{}),
		"POST runs/{run}/machines/{machine}/kill":  acting(NeedKill, (*call).killMachine).says("Kill the command on one machine", api.Killed{}),
		"GET runs/{run}/machines/{machine}/output": following((*call).getOutput, "format", "offset", "tail", "limit", "follow").says("Get a machine's output", api.OutputPiece{}),
		"POST exec":     taking(needExec, (*call).exec).says("Run a single command on machines", api.Run{}, `{"command": "uptime", "targets": ["web-*"]}`),
		"GET resources": waiting((*call).listResources, paged()...).says("Show which runs hold or wait for each resource", api.Page[api.ResourceUse]{}),
		"GET machines":  reading((*call).listFleet, paged()...).says("List the known machines", api.Page[api.FleetMachine]{}),

		// Output of many runs.
		"GET search":   following((*call).search, searchParams("lines", "format")...).says("Find the runs whose output matches, newest first", api.Found{}),
		"GET messages": following((*call).getMessages, searchParams()...).says("Group matching lines, or the last lines of failed machines, by message", api.Messages{}),

		// People.
		"GET activity":        reading((*call).getActivity, paged("person", "kind", "group")...).says("List user actions, newest first; token actions only if the caller may list tokens", api.Activity{}),
		"GET summaries/names": summed(func(c *call, sc *summary.Summarizer) (any, error) { return sc.Names(c.r.Context(), c.params["q"]) }, "q").says("Find jobs, machines and runs by part of their name", api.Names{}),

		// What pages are made of.
		"GET overview":             waiting((*call).getOverview, "group", "new_since").says("Summarize the current state", api.Overview{}),
		"GET summaries/jobs":       waiting((*call).getJobSummaries, paged("q", "state", "group")...).says("Summarize the recent runs of each job", api.JobList{}),
		"GET summaries/jobs/{job}": summed(func(c *call, sc *summary.Summarizer) (any, error) { return sc.Job(c.r.Context(), c.r.PathValue("job")) }).says("Summarize a job's recent runs", api.JobDetail{}),
		"GET summaries/machines":   waiting((*call).getMachineSummaries, "q", "state", "group").says("Summarize the recent runs on each machine", api.MachineList{}),
		"GET summaries/machines/{machine}": summed(func(c *call, sc *summary.Summarizer) (any, error) {
			return sc.Machine(c.r.Context(), c.r.PathValue("machine"), c.params["group"])
		}, "group").says("Summarize the recent runs on a machine", api.MachineSummary{}),
		"GET summaries/runs":          reading((*call).countRuns, append([]string{"cursor"}, runFilters...)...).says("Count runs by state, and show how far back the history goes", api.RunCounts{}),
		"GET summaries/failures":      reading((*call).rankMachines, append([]string{"limit"}, runFilters...)...).says("Rank the machines that fail where others don't", api.MachineRanking{}),
		"GET summaries/maintenance":   waiting((*call).listWindowDetails).says("List maintenance windows and pauses, with what they cover", api.Page[api.WindowDetail]{}),
		"GET summaries/config":        summed(func(c *call, sc *summary.Summarizer) (any, error) { return sc.Config(c.r.Context()), nil }).says("Show the configuration and any problems in its files", api.ConfigDetail{}),
		"GET summaries/timeline":      waiting((*call).getTimeline, "from", "to", "q", "group").says("Summarize past and upcoming runs in a time range", api.Timeline{}),
		"GET summaries/plan":          reading((*call).getPlan, "from", "to", "q", "group").says("List upcoming runs by hour, with collisions; by default for the next 24 hours", api.Plan{}),
		"GET coverage/{scope}":        reading((*call).getImpact, "until").says("Preview which runs a maintenance would block", api.Impact{}),
		"GET coverage/{scope}/{name}": reading((*call).getImpact, "until").says("Preview which runs a maintenance would block", api.Impact{}),

		// The node, its configuration and who may ask.
		"GET status":                        reading((*call).getStatus).says("Show this node's status", api.Status{}),
		"GET version":                       reading((*call).getVersion).says("Show this node's version", api.Version{}),
		"GET openapi.json":                  open((*call).openapi).says("Get this API description", map[string]any{}),
		"GET events":                        following((*call).getEvents, "topics", "since", "follow").says("Stream events", anyEvents),
		"GET notifications":                 summed(func(_ *call, sc *summary.Summarizer) (any, error) { return sc.Notifications(), nil }).says("Show notifications and their delivery status", api.Notifications{}),
		"POST notifications/{channel}/test": acting(NeedDiagnose, func(c *call) error { return c.tell(c.tryChannel(c.r.PathValue("channel"))) }).says("Have every node send a test message to a channel", api.ChannelTested{}),
		"GET config":                        waiting((*call).getSource).says("Show the active configuration and its source", api.ConfigSource{}),
		"PUT config":                        route{handle: (*call).pushConfig, takes: api.PushBody{}, access: NeedCluster}.says("Activate pushed files instead of the nodes' own", api.ConfigPushed{}, `{"files": [{"name": "jobs.yaml", "text": "saltpeter_config: {}"}], "from": 7, "dry_run": true}`),
		"POST config/files":                 taking(NeedCluster, (*call).useFiles).says("Return to the nodes' own files after a push", api.Reloaded{}, `{"from": 7, "dry_run": true}`),
		"GET config/history":                waiting((*call).listRevisions, paged()...).says("List the revisions of the configuration, newest first", api.Page[api.Revision]{}),
		"POST config/reload":                taking(NeedCluster, (*call).reloadConfig).says("Make the leader reload its files now", api.Reloaded{}, `{}`),
		"GET auth/me":                       reading((*call).whoami).says("Show the caller's identity", api.Whoami{}),
		"GET tokens":                        waiting((*call).listTokens, paged("all")...).needs(needTokens).says("List the tokens", api.Page[api.Token]{}),
		"POST tokens":                       taking(needTokens, (*call).createToken).says("Create a token", api.Token{}, `{"name": "ci", "role": "viewer"}`),
		"DELETE tokens/{token}":             acting(needTokens, (*call).revokeToken).says("Revoke a token; any role may revoke its own", api.Token{}),

		// Outside /api/v1, for load balancers and for Prometheus.
		"GET /healthz": open((*call).healthz, "verbose").says("Check that this process is alive", anyText),
		"GET /readyz":  open((*call).readyz, "verbose", "max_lag", "leaderless").says("Check that this node is ready for requests", anyText),
		"GET /leader":  open((*call).leader, "verbose").says("Check that this node is the leader", anyText),
	}
	maintenance := map[string]route{
		"GET ":    waiting((*call).getWindows, paged("all")...).says("List the active maintenance windows", api.Page[api.Window]{}),
		"PUT ":    route{handle: (*call).putWindow, takes: api.MaintenanceBody{}, access: NeedMaintenance}.says("Start or schedule a maintenance", api.Maintenance{}, `{"for": "2h"}`),
		"DELETE ": route{handle: (*call).deleteWindow, access: NeedMaintenance}.says("End a maintenance", api.Lifted{}),
	}
	for method, rt := range maintenance {
		for _, path := range []string{"maintenance", "maintenance/{scope}", "maintenance/{scope}/{name}"} {
			all[method+path] = rt
		}
	}
	if s.cfg.Cluster != nil {
		maps.Copy(all, map[string]route{
			"GET cluster":        reading(func(c *call) error { return c.tell(s.cfg.Cluster.Cluster(c.r.Context())) }).says("Show the status of all nodes", api.Cluster{}),
			"GET cluster/health": reading(func(c *call) error { return c.tell(s.cfg.Cluster.Health(c.r.Context())) }).says("List problems that need attention", api.Health{}),
			"POST cluster/init": taking(NeedCluster, func(c *call, body api.ForceBody) error {
				return c.tell(s.cfg.Cluster.Init(c.r.Context(), c.by, body.Force))
			}).says("Start a new cluster with this node", api.ClusterBegun{}, `{}`),
			"POST cluster/moved": acting(NeedCluster, func(c *call) error { return c.tell(s.cfg.Cluster.Moved(c.r.Context(), c.by)) }).says("Confirm that this node has moved and that no copy of its data directory is running", api.Member{}),
			"POST cluster/leave": taking(NeedCluster, func(c *call, body api.ForceBody) error {
				return c.tell(s.cfg.Cluster.Leave(c.r.Context(), c.by, body.Force))
			}).says("Remove this node from its cluster", api.Removed{}, `{}`),
			"POST cluster/transfer-leader": taking(NeedCluster, func(c *call, body api.ToBody) error {
				return c.tell(s.cfg.Cluster.Transfer(c.r.Context(), c.by, body.To))
			}).says("Transfer leadership to another node", api.Transferred{}, `{}`),
			"DELETE cluster/members/{node}": route{handle: (*call).removeMember, params: []string{"force"}, access: NeedCluster}.says("Remove a node from the cluster", api.Removed{}),
		})
	}
	if s.cfg.Machines != nil {
		maps.Copy(all, map[string]route{
			"GET jobs/{job}/targets":  reading(func(c *call) error { return c.targetsOf(false) }).says("List the machines that a job matches now", api.JobTargets{}),
			"POST jobs/{job}/targets": acting(NeedDiagnose, func(c *call) error { return c.targetsOf(true) }).says("List the machines that a job matches now, and ping them", api.JobTargets{}),
			"POST targets":            route{handle: (*call).matchTargets, takes: api.TargetsBody{}, access: needMatch}.says("List the machines that an expression matches", api.Matched{}, `{"targets": ["db*"]}`),
			"POST doctor":             taking(NeedDiagnose, (*call).diagnose).says("Diagnose problems in reaching machines", api.Diagnosis{}, `{}`),
		})
	}
	if s.cfg.Backups != nil {
		maps.Copy(all, map[string]route{
			"GET snapshot": following((*call).saveSnapshot, "output").needs(NeedCluster).says("Save a backup", anyBytes),
			"PUT snapshot": route{handle: (*call).restoreSnapshot, params: []string{"dry_run", "foreign"}, takes: anyBytes, access: NeedCluster, stream: true}.says("Restore a backup", api.Restored{}, "backup"),
		})
	}
	if s.cfg.Metrics != nil {
		all["GET /metrics"] = reading((*call).serveMetrics).says("Get Prometheus metrics", anyText)
	}
	return all
}

// parameters describes what may stand in a query, by name.
var parameters = map[string]struct {
	kind any // a value of its type
	text string
}{
	"consistency": {"", "strong: includes every confirmed change; stale: this node's own view, even without a leader"},
	"limit":       {0, "maximum number of items"},
	"cursor":      {"", "next_cursor from the previous page"},
	"wait":        {"", "how long to wait for a change, such as 30s"},
	"index":       {0, "wait for a change after this index"},
	"from":        {api.Time(0), "from this time on"},
	"to":          {api.Time(0), "until this time"},
	"group":       {"", "only this group of jobs"},
	"job":         {"", "only these jobs, comma-separated; wildcards as in backup-*"},
	"outcome":     {"", "only runs with a machine in one of these states, comma-separated; with machine: one of those machines"},
	"cause":       {"", "only runs with these causes, comma-separated"},
	"person":      {"", "only this user's actions; for runs, those the user started or killed"},
	"kind":        {"", "only these kinds of action, comma-separated"},
	"name":        {"", "only names that contain this text; wildcards as in web-*"},
	"state":       {"", "only these states, comma-separated; unfinished: any state that is not final"},
	"machine":     {"", "only items with these machines, comma-separated; wildcards as in web-*"},
	"reason":      {"", "only these reasons, comma-separated"},
	"since":       {"", "start at this time or event id"},
	"new_since":   {api.Time(0), "failures that began after this time count as new; default: 24 hours ago"},
	"until":       {api.Time(0), "only items that began before this time"},
	"after":       {api.Time(0), "only after this time"},
	"n":           {0, "how many"},
	"all":         {false, "include ended and future items"},
	"q":           {"", "only items that contain this text"},
	"regexp":      {false, "q is a regular expression (RE2)"},
	"ignore_case": {false, "ignore case in q"},
	"lines":       {0, "matching lines per run: 10 by default, at most 1000"},
	"format":      {"", "json, raw or sse"},
	"offset":      {0, "in bytes"},
	"tail":        {0, "only this many lines from the end"},
	"follow":      {false, "keep streaming as new data arrives"},
	"force":       {false, "proceed even if the cluster can't lose another node afterwards"},
	"output":      {false, "include the output of runs"},
	"dry_run":     {false, "change nothing"},
	"foreign":     {false, "accept a backup from another cluster"},
	"topics":      {"", "only these topics, comma-separated"},
	"verbose":     {false, "say why"},
	"max_lag":     {0, "maximum number of changes not applied yet"},
	"leaderless":  {0, "seconds without a known leader during which the node still counts as ready"},
}

package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// MaxClockSkew is how far a node's clock may be off. A node whose clock is further off must not be the leader.
	MaxClockSkew = 5 * time.Second
	// MinFreeDiskPercent is the free disk space, in percent, that a node needs to pass the health check.
	MinFreeDiskPercent = 3
	// warnFreeDiskPercent is the free disk space, in percent, below which the health check warns.
	warnFreeDiskPercent = 10
)

// Findings.Add takes a level, the name of a check, a node, a hint on how to fix the problem, and the finding's text.
// The node and the hint are optional.
const (
	noNode = ""
	noHint = ""
)

// Facts is everything that the cluster's checks look at. Only Status is required.
type Facts struct {
	// Status, Hosts and DuplicateClusters are the arguments of [CheckCluster].
	Status            *api.Cluster
	Hosts             map[string]HostReport
	DuplicateClusters map[string]string

	Masters []api.SaltMaster
	// SaltFault says why this node can reach no machine.
	SaltFault       string
	FailingChannels []model.Alert
	RetentionAlerts []model.Alert

	// ofState holds the findings that come from the replicated state.
	ofState Findings
}

// Sources supplies the facts that don't come from the members' reports. Each function may be nil.
type Sources struct {
	Masters         func(context.Context) []api.SaltMaster
	SaltFault       func() string
	RetentionAlerts func() []model.Alert
}

// Gather returns the facts for the status, the health and the alerts.
func (s Sources) Gather(
	ctx context.Context, status *api.Cluster, hosts map[string]HostReport, view *fsm.View, now func() time.Time,
) *Facts {
	facts := &Facts{Status: status, Hosts: hosts}
	if s.Masters != nil {
		facts.Masters = s.Masters(ctx)
	}
	if s.RetentionAlerts != nil {
		facts.RetentionAlerts = s.RetentionAlerts()
	}
	if isIdle := status.NotMemberReason != "" && len(status.Members) == 0; isIdle {
		return facts
	}
	if s.SaltFault != nil {
		facts.SaltFault = s.SaltFault()
	}
	if readers := view.FeedReaders(); len(readers) > 0 {
		facts.FailingChannels = FailingChannels(readers, now())
		facts.ofState.checkSearchServers(readers, now())
	}
	facts.ofState.checkVoterCount(view, now)
	return facts
}

// Check makes all of the cluster's checks. Health, the status, the pages and the alerts all use its findings.
func (facts *Facts) Check() api.Health {
	f := Findings(CheckCluster(facts.Status, facts.Hosts, facts.DuplicateClusters).Checks)
	if facts.SaltFault != "" {
		f.Add(api.LevelFail, "salt", noNode, "see: spctl doctor", "%s", facts.SaltFault)
		f.raise(model.AlertSalt, "", "No machine can be reached: "+facts.SaltFault)
	}
	f.AddMasters(facts.Masters)
	f = append(f, facts.ofState...)

	// These fail the checks only of the node that has them, and so the leader would never see them.
	for i := range facts.Status.Members {
		m := &facts.Status.Members[i]
		host := facts.Hosts[m.ID]
		if host.SaltFault != "" && facts.SaltFault == "" {
			f.Add(api.LevelWarn, "salt", m.Name, "see: spctl doctor --all", "%s", host.SaltFault)
			f.raise(model.AlertHealth, "Salt on "+m.Name,
				"Node "+m.Name+" can't start jobs if it leads: "+host.SaltFault)
		}
		fault := strings.Join(host.MembershipFaults, "; ")
		if fault != "" && len(facts.Status.Faults)+len(facts.DuplicateClusters) == 0 {
			f.Add(api.LevelWarn, "cluster", m.Name, "see spctl cluster health on that node", "%s", fault)
			f.raise(model.AlertHealth, membershipAlertName, "Node "+m.Name+": "+fault)
		}
	}

	for _, alert := range facts.FailingChannels {
		f.Add(api.LevelFail, "notify", noNode, "see: spctl notify", "%s", alert.Text)
		f.raise(alert.Kind, alert.Name, alert.Text)
	}
	for _, warning := range facts.RetentionAlerts {
		f.Add(api.LevelWarn, "history", noNode, noHint, "%s", warning.Text)
		f.raise(warning.Kind, warning.Name, "History: "+warning.Text)
	}
	return f.Health()
}

const membershipAlertName = "the cluster's membership"

// CheckCluster evaluates the cluster's status and its members' reports. It returns the findings, the most severe first.
//
// duplicates lists the nodes that use this cluster's key but belong to another cluster. It maps each node's address to
// the ID of its cluster.
func CheckCluster(status *api.Cluster, reports map[string]HostReport, duplicates map[string]string) api.Health {
	var f Findings
	f.checkMembership(status, duplicates)

	// A node that is still joining can't know whether the cluster has a leader.
	isWorkingMember := status.NotMemberReason == "" // Forming is the reason why it is not
	if isWorkingMember || status.Leader != "" {
		f.checkQuorum(status)
	}

	if warning := SumBacklogs(reports).Warning(); warning != "" {
		f.Add(api.LevelWarn, "load", noNode, backlog.Advice, "%s", warning)
		f.raise(model.AlertOverload, "", warning)
	} else {
		f.checkNetworkLinks(reports) // busy nodes answer slowly on any network
	}
	f.checkAllMembers(status, reports)
	if status.ConfigSource == api.SourcePushed {
		f.addPushedConfigFinding(status)
	}
	return f.Health()
}

// checkMembership adds a failure for each problem with this node's membership, and for each node of a duplicate
// cluster.
func (f *Findings) checkMembership(status *api.Cluster, duplicates map[string]string) {
	if reason := status.NotMemberReason; reason != "" {
		f.Add(api.LevelFail, "member", noNode, noHint, "this node is not a working member: %s", reason)
	}
	ofDuplicates := DescribeDuplicates(status.ID, duplicates)
	faults := slices.Concat(status.Faults, ofDuplicates)
	slices.Sort(faults)
	for _, fault := range slices.Compact(faults) {
		hint := noHint
		if slices.Contains(ofDuplicates, fault) {
			hint = "stop the nodes of the cluster that you don't want, empty their data directories, " +
				"and start them with --join; after a recovery by mistake, first read: spctl help recovery"
		}
		f.Add(api.LevelFail, "cluster", noNode, hint, "%s", fault)
		f.raise(model.AlertHealth, membershipAlertName, "The cluster is unhealthy: "+fault)
	}
}

// DescribeDuplicates returns a fault for each node of a second cluster. duplicates maps addresses to cluster IDs.
func DescribeDuplicates(ownID string, duplicates map[string]string) (faults []string) {
	for _, addr := range slices.Sorted(maps.Keys(duplicates)) {
		other := "cluster " + duplicates[addr] + ", with the same key"
		if duplicates[addr] == ownID {
			other = "a copy of this cluster with its own leader, as after saltpeter recover"
		}
		faults = append(faults, "the node at "+addr+" belongs to "+other+": both clusters start the jobs")
	}
	return faults
}

// checkAllMembers adds the problems of each member. A member without problems gets one finding that says so.
func (f *Findings) checkAllMembers(status *api.Cluster, reports map[string]HostReport) {
	var leader *api.ClusterMember
	for i := range status.Members {
		if status.Members[i].Leader {
			leader = &status.Members[i]
		}
	}

	leaderZones := "" // version of the leader's time zone data
	if leader != nil {
		leaderZones = reports[leader.ID].TZDataVersion
	}
	if leaderZones != "" {
		f.Add(api.LevelOK, "zones", noNode, noHint, "schedules use the time zone data of %s", leaderZones)
	}

	for i := range status.Members {
		m := &status.Members[i]
		findingsBefore := len(*f)

		// Removing a member requires a majority. And if there is a second cluster, it may be the one to keep.
		f.checkMember(m, leader, leader != nil && len(status.Faults) == 0)
		if i > 0 && status.Members[i-1].Name == m.Name { // the members are sorted by name
			f.Add(api.LevelWarn, "member", m.Name, "give one of them another --name", "two members have this name")
		}
		report, hasReport := reports[m.ID]
		if hasReport {
			f.checkHostReport(m.Name, &report)
			f.checkTimeZones(m.Name, report.TZDataVersion, leaderZones)
		}
		filesHaveErrors := hasReport && report.ConfigErrors != 0 // checkHostReport has reported them
		filesAreIgnored := status.ConfigSource == api.SourcePushed
		if !filesHaveErrors && !filesAreIgnored {
			f.checkConfigFiles(m, status.ConfigDigest)
		}

		if len(*f) > findingsBefore {
			continue // the member has a problem
		}
		if leader == nil {
			f.Add(api.LevelOK, "member", m.Name, noHint, "answers")
		} else {
			f.Add(api.LevelOK, "member", m.Name, noHint, "is reachable, caught up, and consistent with the leader")
		}
	}
}

// checkQuorum checks that the cluster has a leader, and that it could survive the loss of a voter.
func (f *Findings) checkQuorum(status *api.Cluster) {
	if status.Leader == "" {
		f.Add(api.LevelFail, "leader", noNode,
			"runs in progress continue; ask the other nodes first: they may be working, with only this one cut off, "+
				"and recovering it would then run every job twice; start the nodes that are down, "+
				"and only if most are gone for good, see \"Lost majority\" in: spctl help recovery",
			"no leader is known")
		f.raise(model.AlertLeader, "", "")
		return
	}
	f.Add(api.LevelOK, "leader", noNode, noHint, "%s leads, term %d", status.Leader, status.Term)
	if status.Voters > 1 && status.CanLose == 0 {
		f.Add(api.LevelWarn, "quorum", noNode, "repair the nodes that are down or faulty, or add one",
			"the cluster can't lose any of its %d voters", status.Voters)
		if status.Voters > 2 { // a cluster of two can never lose a node
			f.raiseMissingReserve(status)
		}
	} else {
		f.Add(api.LevelOK, "quorum", noNode, noHint, "%d of %d voters may fail", status.CanLose, status.Voters)
	}
}

// replacementTime is how long a cluster may have too few voters without an alert.
const replacementTime = time.Hour

// checkVoterCount warns if a cluster that has had three voters now has too few.
func (f *Findings) checkVoterCount(view *fsm.View, now func() time.Time) {
	voters, shrunkMillis := view.VoterCount()
	if shrunkMillis == 0 || voters >= cmp.Or(view.Settings().MinVoters, fsm.MinVotersWithReserve) {
		return
	}
	text := "has shrunk to " + units.FormatCount(voters, "voter") + ", so the loss of one node would stop all jobs"
	hint := fmt.Sprintf("add a node, or set min_voters: %d if you want no more", voters)
	f.Add(api.LevelWarn, "voters", noNode, hint, "the cluster %s", text)
	if now().Sub(time.UnixMilli(shrunkMillis)) >= replacementTime {
		f.raise(model.AlertVoters, "", "The cluster "+text+"; "+hint)
	}
}

func (f *Findings) raiseMissingReserve(status *api.Cluster) {
	var faults, sources []string
	for i := range status.Members {
		m := &status.Members[i]
		fault := m.UnfitReason
		if m.State == "unreachable" {
			fault = "does not answer"
		}
		if fault != "" {
			faults = append(faults, m.Name+" "+fault)
			sources = append(sources, faultyNodeLabel+m.Name)
		}
	}
	f.raise(model.AlertQuorum, "", fmt.Sprintf("The cluster can't lose another of its %d nodes: %s",
		status.Voters, cmp.Or(strings.Join(faults, "; "), "a node is not ready")))
	(*f)[len(*f)-1].Alert.Sources = sources
}

// checkMember checks that a member responds, votes, keeps up with the log, and matches the leader's clock and version.
// The leader argument is nil if no leader is known.
func (f *Findings) checkMember(m, leader *api.ClusterMember, mayRemove bool) {
	// Problem is set if the member has a different cluster key.
	if m.Problem != "" {
		f.Add(api.LevelFail, "member", m.Name, "copy the key file of another node there, and restart it",
			"answers, but %s", m.Problem)
		f.raise(model.AlertNode, m.Name, "Node "+m.Name+" answers, but "+m.Problem)
		return
	}
	if m.State == "unreachable" {
		hint := "is it running, and can this node reach it?"
		if mayRemove {
			hint += " if it is gone for good: " + plain.SpctlCommand("cluster remove", m.Name)
		}
		f.Add(api.LevelFail, "member", m.Name, hint, "does not answer")
		f.raise(model.AlertNode, m.Name, "Node "+m.Name+" does not answer")
		return
	}

	f.CheckLinksAndDisk(m)
	if !m.Voter {
		f.Add(api.LevelWarn, "member", m.Name, "it gets its vote once it has caught up", "does not vote yet")
	}
	if m.IsLagging() {
		f.Add(api.LevelWarn, "lag", m.Name, "its disk or network may be slow", "%d entries behind the leader", *m.Lag)
	}
	if m.ClockOffsetMillis != nil {
		f.CheckClock(m.Name, time.Duration(*m.ClockOffsetMillis)*time.Millisecond)
	}

	if leader == nil || m.Leader {
		return
	}
	if m.Version != "" && leader.Version != "" && m.Version != leader.Version {
		f.Add(api.LevelWarn, "version", m.Name, "finish the upgrade", "runs %s, but the leader runs %s",
			m.Version, leader.Version)
	}
}

// checkConfigFiles warns if a node's configuration files differ from the active configuration. It does not compare them
// with the leader's files, because those may be outdated too.
func (f *Findings) checkConfigFiles(m *api.ClusterMember, activeDigest string) {
	canCompare := m.State != "unreachable" && m.ConfigDigest != "" && activeDigest != ""
	if !canCompare || m.ConfigDigest == activeDigest {
		return
	}
	hint := "copy the newest files to all nodes"
	if m.Leader {
		hint += "; if these are the newest: spctl config reload --force"
	}
	f.Add(api.LevelWarn, "files", m.Name, hint, "its configuration files differ from the active configuration")
}

// addPushedConfigFinding notes that the active configuration was uploaded (pushed) by a user, and overrides the nodes'
// own files. The note lists the nodes whose files differ from it.
func (f *Findings) addPushedConfigFinding(status *api.Cluster) {
	var differing []string
	for i := range status.Members {
		m := &status.Members[i]
		if m.ConfigDigest != "" && m.ConfigDigest != status.ConfigDigest {
			differing = append(differing, m.Name)
		}
	}

	text := "the active configuration was pushed, so the nodes' own files are ignored"
	if len(differing) > 0 {
		text += "; the files differ from it on " + strings.Join(differing, ", ")
	}
	f.Add(api.LevelOK, "files", noNode, "to use them again: spctl config source files", "%s", text)
}

// CheckClock appends a warning or a failure if a node's clock differs too much from the leader's.
func (f *Findings) CheckClock(node string, skew time.Duration) {
	const hint = "check NTP on it and on the leader"
	const warnClockSkew = api.ClockOffsetWarning
	switch {
	case skew.Abs() > MaxClockSkew:
		f.Add(api.LevelFail, "clock", node, hint,
			"its clock is %s off the leader's (a node more than %s off the median does not lead)", skew, MaxClockSkew)
		f.raise(model.AlertHealth, "the clock of "+node,
			fmt.Sprintf("The clock of node %s is %s off the leader's", node, skew))
	case skew.Abs() > warnClockSkew:
		f.Add(api.LevelWarn, "clock", node, hint, "%s off the leader's (limit %s)", skew, warnClockSkew)
	}
}

// checkTimeZones warns if a node's version of the time zone data differs from the leader's. It does nothing if the
// leader's version is unknown (empty).
func (f *Findings) checkTimeZones(node, nodeZones, leaderZones string) {
	if leaderZones != "" && nodeZones != leaderZones {
		f.Add(api.LevelWarn, "zones", node,
			"finish the upgrade: jobs in a zone whose rules changed run at other times while this node is the leader",
			"uses time zone data from %s, but the leader's is from %s", nodeZones, leaderZones)
	}
}

// checkHostReport adds a finding for each problem in a node's report on its own health.
func (f *Findings) checkHostReport(node string, report *HostReport) {
	if totalBytes := report.DiskTotal; totalBytes > 0 {
		freePercent := 100 * report.DiskFree / totalBytes
		switch {
		case freePercent < MinFreeDiskPercent:
			f.Add(api.LevelFail, "disk", node,
				"free some space before the node stops; Saltpeter deletes its old output itself",
				"%d %% of its disk is free", freePercent)
			f.raise(model.AlertDisk, node,
				fmt.Sprintf("Only %d %% of the disk of node %s is free", freePercent, node))
		case freePercent < warnFreeDiskPercent:
			f.Add(api.LevelWarn, "disk", node, "make room; Saltpeter deletes its old output itself",
				"%d %% of its disk is free", freePercent)
		}
	}
	if report.OldKeyRuns != "" {
		f.Add(api.LevelWarn, "key", node, "keep the old key until they end, or kill them",
			"these runs need an old key: %s", report.OldKeyRuns)
	}
	f.checkJobLogs(node, report.PausedJobLogDir, report.JobLogFault)
	for _, fault := range report.Faults {
		f.Add(api.LevelFail, "node", node, "see its log", "%s", fault)
		if fault == diskFullProblem {
			f.raise(model.AlertDisk, node, fault)
		}
	}

	f.CheckStoredFiles(node, report)

	if problem := report.CertificateFault; problem != "" {
		level := api.LevelWarn
		if report.CertificateRejected { // clients already reject the certificate
			level = api.LevelFail
		}
		f.Add(level, "certificate", node, api.CertificateHint, "API: %s", problem)
		f.raise(model.AlertCertificate, "", node+" ("+problem+")")
	}

	for _, p := range report.SettingWarnings {
		f.Add(api.LevelWarn, "settings", node, p.Hint, "%s", p.Message)
	}

	if report.ConfigErrors > 0 {
		f.Add(api.LevelWarn, "files", node, "see spctl status on that node",
			"%s in its configuration files: the last good ones stay active",
			units.FormatCount(report.ConfigErrors, "error"))
		f.raise(model.AlertConfig, "", node+" ("+units.FormatCount(report.ConfigErrors, "error")+")")
	}
}

// CheckStoredFiles adds the findings about a node's missing and damaged files.
func (f *Findings) CheckStoredFiles(node string, report *HostReport) {
	if missingSegments := report.MissingSegments; missingSegments > 0 {
		f.Add(api.LevelWarn, "segments", node, "it fetches them from the others", "lacks %s of output",
			units.FormatCount(missingSegments, "segment"))
	}
	if report.DamageReason != "" {
		f.Add(api.LevelWarn, "segments", node, "check the disk and its file system; all other output can be read",
			"can't read a stored file: %s", report.DamageReason)
		f.raise(model.AlertHealth, "the files of "+node, "Node "+node+" can't read a file: "+report.DamageReason)
	}
	if paths := report.DamagedFiles; len(paths) > 0 {
		text := fmt.Sprintf("has %s, such as %s", units.FormatCount(len(paths), "damaged file"), paths[0])
		f.Add(api.LevelWarn, "disk", node, "check the disk; the node replaces such files itself", "%s", text)
		f.raise(model.AlertHealth, "the files of "+node, "Node "+node+" "+text)
	}
	if report.RecentLoss {
		const text = "output or events were lost in the last hour, because no node had an intact copy"
		f.Add(api.LevelWarn, "segments", node, "check the disks; runs and their results are kept", text)
		f.raise(model.AlertHealth, "stored output", "Some "+text)
	}
}

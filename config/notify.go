package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file decides who is notified about which job. A channel is a named destination, such as an email address or a
// webhook, and is defined in saltpeter_notify. The cluster settings choose the default channels, and a job can override
// them:
//
//	saltpeter_config:
//	  notify: {"*": [ops], databases: [dba]}
//	backup:
//	  notify: [ops, dba]

// The allowed range of "notify_after", the number of consecutive failures at which notifications begin.
const (
	minNotifyAfter = 1
	maxNotifyAfter = 1000
)

// minOutputInterval is the threshold for a configuration warning. If a job sends its output to a notification channel
// and runs more often than this, it could flood the channel.
const minOutputInterval = 5 * time.Minute

// notifyDefaults holds the notification settings from saltpeter_config, which apply to jobs that don't override them.
type notifyDefaults struct {
	// groups maps each job group to the names of its channels. The entry "*" applies to all other groups, and to alerts
	// about the cluster itself.
	groups map[string][]string
	// groupFields records where each group's name is in the file, for reporting problems.
	groupFields []yamlField
	// notifyAfter is the number of consecutive failures at which notifications begin, or 0 if it is not set.
	notifyAfter int
}

// channelsFor returns the default channels for the jobs in a group.
func (n *notifyDefaults) channelsFor(group string) []string {
	if channels, ok := n.groups[group]; ok {
		return channels
	}
	return n.groups["*"]
}

// readNotifyDefaults reads the settings "notify" and "notify_after". The value of "notify" is either one list of
// channels for all jobs, or a mapping from job groups to such lists.
func (r settingsReader) readNotifyDefaults() {
	defaults := &r.settings.notify
	defaults.groups = make(map[string][]string)
	const notSet = 0
	defaults.notifyAfter = r.readInt("notify_after", notSet, minNotifyAfter, maxNotifyAfter)

	f, ok := r.lookUpKey("notify")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		defaults.groups["*"] = r.readChannelNames(f, r.settings.Channels)
	}
	for _, group := range f.val.fields { // empty unless the value is a mapping
		channelList := yamlField{name: "notify." + group.name, key: group.key, val: group.val}
		defaults.groups[group.name] = r.readChannelNames(channelList, r.settings.Channels)

		// A problem with the group's name should point at that name, so use the key as the value too.
		groupName := yamlField{name: group.name, key: group.key, val: group.key}
		defaults.groupFields = append(defaults.groupFields, groupName)
	}
	r.settings.Notify = defaults.groups["*"] // for alerts about the cluster
}

// readNotifyOptions reads a job's keys "notify" and "notify_after", falling back to the defaults in s.
func (r jobReader) readNotifyOptions(s *settingsWithJobDefaults) {
	r.job.Notify = s.notify.channelsFor(r.job.Group)
	if f, ok := r.lookUpKey("notify"); ok {
		r.job.Notify = r.readChannelNames(f, s.Channels)
	}

	r.job.NotifyAfter = r.readInt("notify_after", s.notify.notifyAfter, minNotifyAfter, maxNotifyAfter)
	if r.job.NotifyAfter == 1 || len(r.job.Notify) == 0 {
		// The key makes no difference. Store 0, so that the job is encoded the same way as without the key.
		r.job.NotifyAfter = 0
	}
}

// readNotifyOutput reads a job's "notify_output" key, which names the channels that receive the command's output.
func (r jobReader) readNotifyOutput(s *settingsWithJobDefaults) {
	f, ok := r.lookUpKey("notify_output")
	if !ok {
		return
	}
	// Only warn about a value that can't name a channel, because earlier versions ignored this key.
	if isTrue := f.val.kind == kindBool && f.val.boolVal; isTrue || f.val.kind == kindMap {
		r.warnIgnored(f, "write notify_output: [CHANNEL]", "is ignored: name the channels that receive the output")
		return
	}

	r.job.NotifyOutput = r.readChannelNames(f, s.Channels)
	for i := range s.Channels {
		c := &s.Channels[i]
		if !c.AcceptsOutput() && slices.Contains(r.job.NotifyOutput, c.Name) {
			r.reportError(f, "use an email or webhook channel",
				"%s is an Alertmanager, which only takes alerts", c.Name)
		}
	}

	const tooShortInterval = minOutputInterval - time.Second // alwaysRecursWithin includes its limit
	if len(r.job.NotifyOutput) > 0 && alwaysRecursWithin(&r.job.Schedule, tooShortInterval) {
		r.warn(f, "make sure that it usually prints nothing",
			"the job is due more often than every five minutes, and each run with output sends a message")
	}
}

// readDeadlineAndHeartbeatURL reads a job's "finish_within" deadline, and the "heartbeat_url" of an external monitoring
// service.
func (r jobReader) readDeadlineAndHeartbeatURL() {
	const noDeadline, minDeadline = 0, time.Second
	r.job.FinishWithin = r.readDuration("finish_within", noDeadline, minDeadline, units.MaxDuration)
	if f, ok := r.lookUpKey("finish_within"); ok && len(r.job.Notify) == 0 {
		r.warnIgnored(f, "write notify: [CHANNEL]", "nobody is notified about this job")
	}

	f, ok := r.lookUpKey("heartbeat_url")
	if !ok {
		return
	}
	r.job.HeartbeatURL = r.readString("heartbeat_url", "")
	if err := checkWebhookURL(r.job.HeartbeatURL); err != nil {
		r.reportError(f, "for example, https://hc-ping.com/your-uuid", "%v", err)
	}
}

// readChannelNames returns the names of the notification channels listed in f. It reports an error for each name that
// is not in definedChannels.
func (r *mapReader) readChannelNames(f yamlField, definedChannels []model.Channel) []string {
	if f.val.isEmptyOrFalse() {
		return nil
	}
	if len(definedChannels) > maxChannels {
		// Having too many channels was already reported as an error, and searching them all would be slow.
		return nil
	}

	// stringItems finds its list by key, but f may come from a nested mapping. Give it a mapping that holds only f.
	listReader := newMapReader(r.diagnosticReport, &yamlValue{fields: []yamlField{f}}, r.path)
	var names []string
	var nameFields []yamlField // where each name is in the file
	for field, name := range listReader.stringItems(f.name, allowScalar) {
		nameFields = append(nameFields, field)
		names = append(names, name)
	}

	if len(definedChannels) == 0 {
		// Only warn, because files written before channels existed may have this key.
		r.warnIgnored(f, channelHint, "nobody is notified: there is no channel in %s", notifyKey)
		for i, name := range names {
			r.suspectMissingChannel(nameFields[i], name)
		}
		return nil
	}

	definedNames := make([]string, len(definedChannels))
	for i := range definedChannels {
		definedNames[i] = definedChannels[i].Name
	}
	for i, name := range names {
		if slices.Contains(definedNames, name) {
			continue
		}
		hint := cmp.Or(suggest.DidYouMean(name, definedNames), "known: "+strings.Join(definedNames, ", "))
		r.reportError(nameFields[i], hint, "there is no channel %s in %s", replaceUnprintable(name), notifyKey)
	}
	return names
}

// warnUnusedChannels warns about notification channels that no "notify" or "notify_output" key refers to. Defining a
// channel is not enough to receive notifications.
func (l *loader) warnUnusedChannels(s *settingsWithJobDefaults, jobs []*model.Job) {
	used := sets.Of(s.Notify)
	for _, job := range jobs {
		for _, name := range slices.Concat(job.Notify, job.NotifyOutput) {
			used[name] = true
		}
	}

	for _, section := range l.channels { // the saltpeter_notify sections, with one field per channel
		for _, f := range section.val.fields {
			if channelNamePattern.MatchString(f.name) && !used[f.name] {
				hint := fmt.Sprintf("write notify: [%s] in %s, or in a job", f.name, configKey)
				l.warnIgnoredf(f.key.pos(), joinPath(notifyKey, f.name), hint,
					"this channel is unused: no notify names it")
			}
		}
	}
}

// warnNoClusterChannel warns if there are notification channels, but none of them gets the alerts about the cluster.
func (l *loader) warnNoClusterChannel(s *settingsWithJobDefaults) {
	if len(s.Channels) == 0 || len(s.Notify) > 0 {
		return
	}
	hint := fmt.Sprintf("write notify: [CHANNEL] in %s, or add '*' to its groups", configKey)
	l.warnf(l.channels[0].key.pos(), notifyKey, hint, "no channel gets the alerts about the cluster")
}

// warnUnknownNotifyGroups warns if the "notify" setting names a job group that has no jobs. Operators would otherwise
// expect notifications that never arrive.
func (l *loader) warnUnknownNotifyGroups(defaults *notifyDefaults, knownGroups map[string]bool) {
	// The maintenance reader already knows how to check the name of a group.
	nameChecker := maintenanceReader{diagnosticReport: &l.diagnosticReport}
	// This reader has nothing to read. It only gives the warnings their path.
	reporter := newMapReader(&l.diagnosticReport, &yamlValue{}, joinPath(configKey, "notify"))
	for _, group := range defaults.groupFields {
		const problem = "no job is in this group"
		if group.name != "*" && nameChecker.warnIfUnknownName(reporter, group, group.name, knownGroups, problem) {
			reporter.suspectMisspelledName(group, group.name, "would stop notifications", groupsWithOwnChannels)
		}
	}
}

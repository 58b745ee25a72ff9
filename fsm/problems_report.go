package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job's channels are sent the difference between its open problems and those that they know of. The leader decides
// when (see app/alerts), and proposes ReportProblems. Applying it computes the difference and appends it to the change
// feed, so each change is reported exactly once, whichever node leads.
//
// job.Alert describes the last report. It is set from the first report until the recovery.

// reportLog holds the facts about a job's reports that its problems don't.
type reportLog struct {
	// Pace is what the leader stored with the last report.
	Pace ReportPace `cbor:"1,keyasint,omitzero"`
	// ChangedMillis is when a problem last began, changed or ended.
	ChangedMillis int64 `cbor:"2,keyasint,omitempty"`
	// EndedBy is the run that last ended a problem. It is empty if the job's removal did.
	EndedBy endingRun `cbor:"3,keyasint,omitzero"`
	// AlertGroup is the job's group when its alert began.
	AlertGroup string `cbor:"4,keyasint,omitempty"`
	// LastChannels lists the channels that the job had when it was removed.
	LastChannels []string `cbor:"5,keyasint,omitempty"`
	// Outdated lists the alert's channels that missed a report, because the job didn't have them at the time.
	Outdated []string `cbor:"6,keyasint,omitempty"`
	// News, EndedNews and WasMarked are described in [model.ProblemReport].
	News      uint64 `cbor:"7,keyasint,omitempty"`
	EndedNews uint64 `cbor:"8,keyasint,omitempty"`
	WasMarked bool   `cbor:"9,keyasint,omitempty"`
}

func (l *reportLog) setNews(id uint64) {
	if id != l.News {
		l.EndedNews = cmp.Or(l.News, l.EndedNews)
		l.News = id
	}
}

type endingRun struct {
	Num  uint64 `cbor:"1,keyasint,omitempty"`
	ID   string `cbor:"2,keyasint,omitempty"`
	Text string `cbor:"3,keyasint,omitempty"`
}

// ReportPace is the leader's record of a job's recent messages. The state stores it for the next leader.
type ReportPace struct {
	// LastMessageMillis is the time of the last message, and OpenProblems the number of problems that were open then.
	LastMessageMillis int64 `cbor:"1,keyasint,omitempty"`
	OpenProblems      int   `cbor:"2,keyasint,omitempty"`
	// Messages counts the messages that were sent without a long pause.
	Messages int `cbor:"3,keyasint,omitempty"`
	// PauseMillis is the pause before the next summary of an unsteady job. It is 0 for any other job. The recovery of
	// an unsteady job is not reported.
	PauseMillis int64 `cbor:"4,keyasint,omitempty"`
	// Kinds combines the [UnreportedChanges.Kinds] of the last summary and the messages after it.
	Kinds uint8 `cbor:"5,keyasint,omitempty"`
	// PartialRecoveries counts the partial recoveries that were sent without a long pause. Messages omits them.
	PartialRecoveries int `cbor:"6,keyasint,omitempty"`
}

// Unsteady reports whether the job is reported in summaries.
func (p *ReportPace) Unsteady() bool { return p.PauseMillis != 0 }

// JobReport asks for the report of one job.
type JobReport struct {
	Job  string     `cbor:"1,keyasint"`
	Pace ReportPace `cbor:"2,keyasint,omitzero"`
}

// ReportProblems is the command that notifies channels of the changes in their jobs' problems.
type ReportProblems struct {
	Jobs []JobReport `cbor:"1,keyasint,omitempty"`
	// RemindChannels lists the channels that get all of their open alerts again.
	RemindChannels []string `cbor:"2,keyasint,omitempty"`
	// Resume lists the jobs that have suspended failures to open again.
	Resume []Resumption `cbor:"3,keyasint,omitempty"`
}

// Code implements [Command].
func (*ReportProblems) Code() Code { return CodeReportProblems }

func (c *ReportProblems) apply(a *applier) any {
	for _, resumption := range c.Resume {
		if j := a.s.mutableJob(resumption.Job); j != nil {
			canResume := func(p *problem) bool { return a.s.canResume(p, a.env.Millis) }
			a.resumeFailures(j, resumption.AwaitsStartUntil, canResume)
		}
	}
	for i := range c.Jobs {
		if j := a.s.mutableJob(c.Jobs[i].Job); j != nil {
			a.reportJob(j, c.Jobs[i].Pace)
			a.s.updateUnreportedIndex(j)
		}
	}
	for _, channel := range c.RemindChannels {
		a.remindChannel(channel)
	}
	return Done{}
}

// UnreportedChanges describes the changes that have not been sent to a job's channels.
type UnreportedChanges struct {
	Job string
	// HasNewProblem is true if the channels don't know of some problem. HasEndedProblem is true if one that they know
	// of has ended.
	HasNewProblem, HasEndedProblem bool
	// Requested is true if a user's action calls for a report: the job got a channel, or a mark has expired.
	Requested bool
	// JobRemoved is true if the job was removed from the configuration.
	JobRemoved bool
	// OpenProblems is the number of open problems, without those that are held back.
	OpenProblems int
	// FailsAsWhole is true if one of those is a start that failed before it had machines.
	FailsAsWhole bool
	// Kinds has a bit for each kind of problem that is new, open or has ended, and one for a failure on all of several
	// machines.
	Kinds uint8
	// PlannedStartFailed is true if the channels don't know that a planned start has failed.
	PlannedStartFailed bool
	// FailureStreak counts the job's failed and missed starts in a row.
	FailureStreak int
	// CanResume is true if the maintenance that has suspended a failure is over.
	CanResume bool
	// Recovered is true if the job has no open problem at all.
	Recovered bool
	// ChangedMillis is when a problem last began, changed or ended.
	ChangedMillis int64
	// Pace is what the leader stored with the last report.
	Pace ReportPace
}

// UnreportedJobs calls yield for each job that may need a report at nowMillis, in order of name.
func (v *View) UnreportedJobs(nowMillis int64, yield func(UnreportedChanges) bool) {
	v.s.unreportedJobs.Scan(func(name string, _ struct{}) bool {
		j, _ := v.s.jobs.Get(name)
		return yield(v.s.findUnreported(j, nowMillis))
	})
}

func (s *state) findUnreported(j *job, nowMillis int64) UnreportedChanges {
	u := UnreportedChanges{Job: j.Name, Recovered: true, ChangedMillis: j.Reports.ChangedMillis, Pace: j.Reports.Pace}
	u.FailureStreak = j.FailureStreak
	u.CanResume = slices.ContainsFunc(j.Suspended, func(p problem) bool { return s.canResume(&p, nowMillis) })
	failing := 0
	for i := range j.Problems {
		p := &j.Problems[i]
		isNew := s.isNews(j, p, nowMillis)
		u.HasNewProblem = u.HasNewProblem || isNew
		u.HasEndedProblem = u.HasEndedProblem || (p.Reported && (p.Improved || !p.isOpen()))
		if p.isOpen() && (p.Reported || isNew) {
			u.OpenProblems++
			u.FailsAsWhole = u.FailsAsWhole || (p.Kind == problemFailed && p.Machine == noMachine)
		}
		if p.Reported || isNew {
			u.Kinds |= 1 << p.Kind
		}
		if p.isOpen() && (p.Reported || isNew) && p.Kind == problemFailed && !p.Partial && !p.Canceled {
			failing++
			u.Kinds |= uint8(boolToInt(p.Count > 1 && failing >= p.Count)) << numProblemKinds
		}
		u.PlannedStartFailed = u.PlannedStartFailed || (isNew && p.Planned)
		u.Recovered = u.Recovered && !p.isOpen()
	}

	// Good news waits while a start that has failed somewhere is being retried.
	u.HasEndedProblem = (u.HasEndedProblem || (u.Recovered && j.Alert != nil && !u.Pace.Unsteady())) && !j.isRetrying()
	if u.HasEndedProblem && u.Recovered { // nor has the job recovered while another failure waits to be opened
		isFailing := func(st start) bool { return st.Running && s.findCertainFailure(st.lastAttempt()) != nil }
		u.HasEndedProblem = !slices.ContainsFunc(j.Starts, isFailing)
	}
	hasNewAudience := len(s.addedChannels(j)) > 0 && j.hasOpenProblem(isReportedAndUnmarked)
	u.Requested = hasNewAudience || j.hasExpiredMark(nowMillis)
	u.JobRemoved = !j.Active
	return u
}

func isReportedAndUnmarked(p *problem) bool { return p.Reported && !p.isKnown() }

// isRetrying reports whether one of j's starts has failed somewhere, and its outcome is still open.
func (j *job) isRetrying() bool {
	return j.Active && slices.ContainsFunc(j.Starts, func(st start) bool { return st.Open && len(st.Machines) > 0 })
}

// isNews reports whether the problem must be reported now.
func (s *state) isNews(j *job, p *problem, nowMillis int64) bool {
	if p.Reported || !p.Reportable || len(s.channelsOfJob(j)) == 0 {
		return false
	}
	return !p.isOpen() || !s.isHeldBack(j, p, nowMillis)
}

// isHeldBack reports whether a user's mark, maintenance or a reboot covers the problem. The job's maintenance doesn't
// if it began after the problem.
func (s *state) isHeldBack(j *job, p *problem, nowMillis int64) bool {
	if p.isKnown() || nowMillis < p.AwaitsStartUntil || s.isCoveredByReboot(j, p, nowMillis) {
		return true
	}
	if p.StoppedJob != "" {
		other, ok := s.jobs.Get(p.StoppedJob)
		if ok && s.windows.activeForJob(other.Name, other.Group, nowMillis) != nil {
			return true
		}
	}
	if windowCoversFailure(s.windows.activeForJob(j.Name, j.Group, nowMillis), p.Millis) {
		return true
	}
	return p.Machine != noMachine && windowCoversFailure(s.windows.activeForMachine(p.Machine, nowMillis), p.Millis)
}

// channelsOfJob returns the channels that the job's problems are reported to.
func (s *state) channelsOfJob(j *job) []string {
	if !j.Active {
		return j.Reports.LastChannels
	}
	return s.definitionByDigest(j.Digest).job.Notify
}

// addedChannels returns the job's channels that were added since its alert was last reported.
func (s *state) addedChannels(j *job) []string {
	if j.Alert == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.channelsOfJob(j)), func(channel string) bool {
		return slices.Contains(j.Alert.Channels, channel) && !slices.Contains(j.Reports.Outdated, channel)
	})
}

// notifiedChannels returns the channels that know of the job's alert and still exist.
func (s *state) notifiedChannels(j *job) []string {
	return slices.DeleteFunc(slices.Clone(j.Alert.Channels), func(name string) bool {
		hasName := func(c model.Channel) bool { return c.Name == name }
		exists := slices.ContainsFunc(s.revision.Settings.Channels, hasName)
		return !exists && !slices.Contains(s.channelsOfJob(j), name)
	})
}

// updateUnreportedIndex keeps j in s.unreportedJobs for as long as it may need a report without changing first.
func (s *state) updateUnreportedIndex(j *job) {
	hasAudience := len(s.channelsOfJob(j)) > 0
	mayNeedReport := slices.ContainsFunc(j.Problems, func(p problem) bool {
		return !p.isOpen() || p.Improved || (p.Reportable && !p.Reported && !p.isKnown() && hasAudience)
	})
	hasRecovered := j.Alert != nil && !j.hasOpenProblem(anyProblem)
	markExpires := j.KnownFailure != nil && j.KnownFailure.UntilMillis != 0
	changesWithTime := markExpires || j.Reports.Pace.Unsteady() || len(j.Suspended) > 0
	if mayNeedReport || hasRecovered || changesWithTime || len(s.addedChannels(j)) > 0 {
		s.unreportedJobs.Set(j.Name, struct{}{})
	} else if _, isIndexed := s.unreportedJobs.Get(j.Name); isIndexed {
		s.unreportedJobs.Delete(j.Name)
	}
}

// reportJob sends the job's unreported changes to its channels. It stores the pace if there are any.
func (a *applier) reportJob(j *job, pace ReportPace) {
	if j.hasExpiredMark(a.env.Millis) {
		const noActor = ""
		a.clearKnownFailure(j, noActor)
	}
	u := a.s.findUnreported(j, a.env.Millis)
	report := model.ProblemReport{Unsteady: pace.Unsteady(), Settled: u.Pace.Unsteady() && !pace.Unsteady()}
	if u.HasNewProblem || u.HasEndedProblem || report.Settled {
		j.Reports.Pace = pace
	}

	// Nothing has repaired a removed job's new failure, so a recovery right after it would hide it.
	report.JobRemoved = u.HasNewProblem && u.JobRemoved && a.s.omitsRecoveryOfRemovedJob()

	isComplete := a.reportNewProblems(j, report)
	if j.Alert == nil {
		return
	}
	u = a.s.findUnreported(j, a.env.Millis)
	if !u.HasEndedProblem && !(report.Settled && !u.Recovered) {
		return
	}

	report.Ended, report.EndedCount = j.listEndedProblems()
	if j.newestNews() == nil {
		j.Reports.setNews(0)
	}
	j.Reports.WasMarked = j.Reports.WasMarked || (a.s.tracksNews() && j.hasOnlyKnownProblems())
	switch {
	case u.Recovered && !report.Unsteady:
		a.reportRecovery(j, report)
	case !isComplete:
		report.HasOnlyEnded = true
		a.raiseJobAlert(j, j.currentAlertEvent(report), a.s.channelsOfJob(j))
	}
	j.Problems = slices.DeleteFunc(j.mutableProblems(), func(p problem) bool { return p.Reported && !p.isOpen() })
	for i := range j.Problems {
		j.Problems[i].Improved = false
	}
}

// reportNewProblems emits an event for each kind of problem that some channel doesn't know all of. It reports whether
// all channels then have the job's current status, including which problems have ended.
func (a *applier) reportNewProblems(j *job, report model.ProblemReport) (isComplete bool) {
	added := a.s.addedChannels(j)
	if !j.isRetrying() { // until the retry is over, these problems count as open for the channels
		report.Ended, report.EndedCount = j.listEndedProblems()
	}
	hasEndedNews := false
	var newsID uint64 // 0 in the alert's first report
	if j.Alert != nil && a.s.tracksNews() {
		newsID = a.s.FeedNext
	}

	// The last event of a job represents it in Alertmanager and in titles, so the worst kind goes last.
	for kind := numProblemKinds; kind > 0; {
		kind--
		var news, known []*problem
		problems := j.mutableProblems()
		for i := range problems {
			switch p := &problems[i]; {
			case p.Kind != kind:
			case a.s.isNews(j, p, a.env.Millis):
				news = append(news, p)
				hasEndedNews = hasEndedNews || !p.isOpen()
			case p.isOpen() && p.Reported:
				known = append(known, p)
			}
		}

		// A list of machines that fail anyway would hide the news that the job can't run at all.
		if len(news) == 1 && news[0].Machine == noMachine && len(added) == 0 {
			known = nil
		}
		for _, p := range news {
			p.Reported = true
			p.Planned = false
			p.News = newsID
		}
		if len(news) > 0 {
			event := j.newAlertEvent(news, known, report)
			if slices.ContainsFunc(news, (*problem).isOpen) {
				j.Reports.setNews(newsID)
			} else {
				event.Report.PastAdditionID = newsID
			}
			a.raiseJobAlert(j, event, a.s.channelsOfJob(j))
			isComplete = true
		} else if len(added) > 0 && slices.ContainsFunc(known, isReportedAndUnmarked) {
			a.raiseJobAlert(j, j.newAlertEvent(known, nil, model.ProblemReport{}), added)
		}
	}
	return isComplete && !hasEndedNews
}

// raiseJobAlert sends the event to the channels, and records it as the job's alert.
func (a *applier) raiseJobAlert(j *job, e model.Event, channels []string) {
	alert := model.Alert{Millis: a.env.Millis}
	if j.Alert == nil {
		j.Reports.AlertGroup = j.Group
	} else {
		alert.Millis = j.Alert.Millis
		alert.Channels = a.s.notifiedChannels(j)
	}
	for _, channel := range channels {
		if !slices.Contains(alert.Channels, channel) {
			alert.Channels = append(alert.Channels, channel)
		}
	}
	var outdated []string
	for _, channel := range alert.Channels {
		isAbsent := !slices.Contains(a.s.channelsOfJob(j), channel) || slices.Contains(j.Reports.Outdated, channel)
		if isAbsent && !slices.Contains(channels, channel) {
			outdated = append(outdated, channel)
		}
	}
	j.Reports.Outdated = outdated
	alert.Kind = model.AlertKind(e.State)
	alert.Run = e.Run
	alert.Text = sanitizeEventText(e.Text)
	j.Alert = &alert

	if len(channels) > 0 {
		a.emitAlertEvent(a.s.addressAlertEvent(j, e, channels))
	}
}

// addressAlertEvent completes an event about the job's alert.
func (s *state) addressAlertEvent(j *job, e model.Event, channels []string) model.Event {
	e.Job = j.Name
	e.Group = j.Group
	e.Channels = channels
	e.SinceMillis = j.Alert.Millis
	e.Report.AlertGroup = j.Reports.AlertGroup
	if s.tracksNews() {
		j.addContextToReport(e.Report)
	}
	return e
}

// reportRecovery ends the job's alert, and notifies the channels that received it.
func (a *applier) reportRecovery(j *job, report model.ProblemReport) {
	endedBy := j.Reports.EndedBy
	if endedBy.ID == "" {
		endedBy.Text = jobRemovedText.current
	}
	e := model.Event{
		Type:   model.EventAlertEnded,
		State:  string(j.Alert.Kind),
		Run:    endedBy.ID,
		Ref:    model.TargetRef{Run: endedBy.Num},
		Text:   endedBy.Text,
		Report: &report,
	}
	channels := a.s.notifiedChannels(j)
	if report.JobRemoved { // only a channel that the job had lost didn't get the failure
		channels = slices.DeleteFunc(channels, func(name string) bool {
			return slices.Contains(j.Reports.LastChannels, name)
		})
	}
	if len(channels) > 0 {
		a.emitAlertEvent(a.s.addressAlertEvent(j, e, channels))
	}
	j.Alert = nil
	j.Reports.Outdated = nil
	j.Reports.AlertGroup = ""
	j.Reports.EndedNews = 0
	j.Reports.WasMarked = false
}

// reminder records when a channel was last reminded of its open alerts.
type reminder struct {
	Channel string `cbor:"1,keyasint"`
	Millis  int64  `cbor:"2,keyasint"`
}

// RemindedMillis returns when the channel was last reminded of its open alerts, or 0.
func (v *View) RemindedMillis(channel string) int64 {
	for _, r := range v.s.Reminders {
		if r.Channel == channel {
			return r.Millis
		}
	}
	return 0
}

// remindChannel sends the channel its open alerts again, except those that are held back now.
func (a *applier) remindChannel(channel string) {
	s := a.s
	view := View{s}
	if view.RemindedMillis(channel) == a.env.Millis {
		return // the command is a repeat
	}
	others := slices.DeleteFunc(slices.Clone(s.Reminders), func(r reminder) bool {
		_, exists := s.findFeedReader(model.ReaderOfChannel(r.Channel))
		return r.Channel == channel || !exists
	})
	s.Reminders = slices.Concat(others, []reminder{{Channel: channel, Millis: a.env.Millis}})

	// The list of recent notifications gets none of these events, or they would push out all others.
	report := model.ProblemReport{Reminder: true}
	for i := range s.ClusterAlerts {
		if alert := &s.ClusterAlerts[i]; slices.Contains(alert.Channels, channel) {
			e := newClusterAlertEvent(model.EventAlertRaised, alert)
			e.Channels = []string{channel}
			e.Report = &report
			a.emitEvent(e)
		}
	}
	s.jobs.Scan(func(_ string, j *job) bool {
		if j.Alert == nil || !slices.Contains(s.channelsOfJob(j), channel) {
			return true
		}
		problems := j.openProblemsOfWorstKind(func(p *problem) bool {
			isInMaintenance := s.windows.activeForJob(j.Name, j.Group, a.env.Millis) != nil ||
				s.windows.activeForMachine(p.Machine, a.env.Millis) != nil
			return isReportedAndUnmarked(p) && !isInMaintenance
		})
		if len(problems) > 0 {
			a.emitEvent(s.addressAlertEvent(j, j.newAlertEvent(nil, problems, report), []string{channel}))
		}
		return true
	})
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// Some of what people are told of only a leader can see: that time has passed, and how the cluster is. It proposes that, and whether it is
// news is decided here.

// maxAlerts bounds what may be wrong with a cluster at a time.
const maxAlerts = 100

// MarkLate says that runs are not done in the time that their jobs have.
type MarkLate struct {
	Runs []uint64 `cbor:"1,keyasint" since:"34,finish_within"`
}

func (c *MarkLate) apply(a *applier) any {
	if r := a.stale(); r != nil {
		return r
	}
	for _, num := range c.Runs {
		if r, ok := a.s.runs.Get(num); ok && a.s.isLate(r, a.env.Millis) {
			a.raiseLate(a.s.mutJob(r.Job), r, "")
		}
	}
	return Done{}
}

// due gives when a run's job was to begin, in ms: a retry's is that of the first attempt.
func (s *state) due(r *run) int64 {
	if r.Attempt != nil {
		r = cmp.Or(s.runs.named(r.Attempt.First), r)
	}
	if r.Tick != 0 {
		return r.Tick * 1000
	}
	return r.ClaimedMillis
}

// isLate reports whether people are to be told at an instant that a run is not done.
func (s *state) isLate(r *run, millis int64) bool {
	j, ok := s.jobs.Get(r.Job)
	return ok && j.Active && (!r.State.Final() || r.awaitsRetry()) && s.lateness(j, r, millis) >= 0 &&
		s.isNews(s.withoutOldLate(j, r, millis), s.definition(j.Digest).job, saltpeter.AlertLate, millis)
}

// lateness gives by how many ms an instant lies after the time in which a run was to be done; below 0 it does not.
func (s *state) lateness(j *job, r *run, millis int64) int64 {
	within := s.definition(j.Digest).job.FinishWithin
	if within <= 0 {
		return -1
	}
	return millis - s.due(r) - within.Milliseconds()
}

// lateAgain is how often people are told of a job whose runs all end late.
const lateAgain = 3600 * 1000 // ms

// withoutOldLate gives a job without its alert if that says of an earlier run that it was late, and is old enough to tell of another one.
func (s *state) withoutOldLate(j *job, r *run, millis int64) *job {
	if al := j.Alert; !s.follows(CodeRules3) || al == nil || al.Kind != saltpeter.AlertLate || s.ofStart(r, al.Run) || millis < al.Millis+lateAgain {
		return j
	}
	c := *j
	c.Alert = nil
	return &c
}

// ofStart reports whether a run is another one, or an attempt of the same start.
func (s *state) ofStart(r *run, id string) bool {
	if r.ID == id || r.Attempt == nil {
		return r.ID == id
	}
	other := s.runs.named(id)
	return other != nil && other.Attempt != nil && other.Attempt.First == r.Attempt.First
}

// tellOK tells people that a job is ok again. One whose run was not done in time is so only with the next that is, unless they heard of this one while it
// went on: the leader looks now and then, and misses what ends soon after its time.
func (a *applier) tellOK(j *job, r *run, about saltpeter.Event) {
	late, told := a.s.lateness(j, r, r.EndedMillis), j.Alert
	if told != nil && told.Kind != saltpeter.AlertLate {
		a.endAlert(j, about)
		told = nil
	}
	switch {
	case late < 0, !a.s.follows(CodeRules3):
		a.endAlert(j, about)
	case told != nil && a.s.ofStart(r, told.Run) && told.Text == "":
		about.Text = "finished " + span(late) + " late"
		a.endAlert(j, about)
	case r.EndedMillis == a.env.Millis && a.s.isNews(a.s.withoutOldLate(j, r, a.env.Millis), a.s.definition(j.Digest).job, saltpeter.AlertLate, a.env.Millis):
		a.raiseLate(j, r, "finished "+span(late)+" late")
	}
}

// span gives a time for people, to the second, or to the minute where it is longer than one.
func span(millis int64) string {
	seconds := max((millis+500)/1000, 1)
	if seconds < 60 {
		return fmt.Sprintf("%ds", seconds)
	}
	minutes := (seconds + 30) / 60
	if minutes < 60 {
		return fmt.Sprintf("%dm", minutes)
	}
	return fmt.Sprintf("%dh%dm", minutes/60, minutes%60)
}

func (a *applier) raiseLate(j *job, r *run, text string) {
	j.Alert = a.s.withoutOldLate(j, r, a.env.Millis).Alert
	a.raiseAlert(j, saltpeter.AlertLate, saltpeter.Event{Run: r.ID, Ref: saltpeter.TargetRef{Run: r.Num}, Code: int(a.s.due(r) / 1000), Text: text})
}

// Late gives the runs of which people are to be told at an instant that they are not done, at most so many.
func (v *View) Late(millis int64, most int) (runs []uint64) {
	look := func(num uint64) bool {
		if r, ok := v.s.runs.Get(num); ok && v.s.isLate(r, millis) {
			runs = append(runs, num)
		}
		return len(runs) < most
	}
	v.s.unfinished.Scan(func(num uint64, _ struct{}) bool { return look(num) })
	v.s.retries.Scan(func(d dated[uint64]) bool { return look(d.what) })
	return runs
}

// SetAlerts says what is wrong with the cluster: this, and nothing else any more. What is new gets its time and channels here.
type SetAlerts struct {
	Alerts []saltpeter.Alert `cbor:"1,keyasint" since:"34,notify"`
}

func (c *SetAlerts) apply(a *applier) any {
	if r := a.stale(); r != nil {
		return r
	}
	if len(c.Alerts) > maxAlerts {
		return refuse(saltpeter.CodeTooLarge, "%d alerts are too many", len(c.Alerts))
	}
	find := func(list []saltpeter.Alert, al *saltpeter.Alert) int {
		return slices.IndexFunc(list, func(b saltpeter.Alert) bool { return b.Kind == al.Kind && b.Name == al.Name })
	}
	event := func(t saltpeter.EventType, al *saltpeter.Alert) {
		a.tell(saltpeter.Event{Type: t, State: string(al.Kind), Name: al.Name, Text: al.Text, Channels: al.Channels, Since: al.Millis})
	}
	var now []saltpeter.Alert
	for i := range a.s.Alerts {
		if old := &a.s.Alerts[i]; find(c.Alerts, old) >= 0 {
			now = append(now, *old)
		} else {
			event(saltpeter.EventAlertEnded, old)
		}
	}
	channels := a.s.revision.Settings.Notify
	for i := range c.Alerts {
		al := saltpeter.Alert{Kind: saltpeter.AlertKind(eventText(string(c.Alerts[i].Kind))), Name: eventText(c.Alerts[i].Name), Text: eventText(c.Alerts[i].Text), Millis: a.env.Millis, Channels: channels}
		if find(now, &al) < 0 && len(channels) > 0 {
			now = append(now, al)
			event(saltpeter.EventAlertRaised, &al)
		}
	}
	slices.SortFunc(now, func(x, y saltpeter.Alert) int {
		return strings.Compare(string(x.Kind)+"\x00"+x.Name, string(y.Kind)+"\x00"+y.Name)
	})
	a.s.Alerts = now
	return Done{}
}

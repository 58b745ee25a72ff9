package notify

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// fakeHistory implements RunHistory and sinks.OutputStore for run 7, which failed on db07 and db09.
type fakeHistory struct {
	output string
	gaps   []model.OutputGap
}

func (h fakeHistory) FailedTargets(run uint64, limit int) []model.Target {
	if run != 7 {
		return nil
	}
	return []model.Target{
		{Machine: "db07", State: model.Failed, Code: 3, StoredBytes: uint64(len(h.output))},
		{Machine: "db09", State: model.Unreachable, Text: "no sign"},
	}[:min(limit, 2)]
}

func (h fakeHistory) ReadOutput(_ model.TargetRef, off int64, p []byte) (int, error) {
	return strings.NewReader(h.output).ReadAt(p, off)
}

func (fakeHistory) Retries(run uint64) int { return int(run) - 6 }

func (h fakeHistory) Gaps(model.TargetRef) ([]model.OutputGap, error) { return h.gaps, nil }

func newTestComposer(output string) *Composer {
	h := fakeHistory{output: output}
	return &Composer{
		Cluster:     "c",
		ClusterName: func() string { return "prod" },
		Runs:        h,
		Outputs:     h,
		PageURL: func(job, run string) string {
			return "https://sp/" + job + "/" + run
		},
	}
}

// alertEvent returns an alert event of the given kind. Events with different seq values have different IDs.
func alertEvent(seq uint64, kind model.AlertKind, resolved bool) sinks.Record {
	e := model.Event{
		Seq:         seq,
		Millis:      time.Now().UnixMilli(),
		Type:        model.EventAlertRaised,
		Job:         "back up",
		Group:       "db",
		State:       string(kind),
		Channels:    []string{"ops"},
		SinceMillis: time.Now().Add(-90 * time.Minute).UnixMilli(),
	}
	switch {
	case resolved:
		e.Type = model.EventAlertEnded
		e.Run = "backup_2"
		e.Ref.Run = 8
	case kind == model.AlertFailed:
		e.Run = "backup_1"
		e.Ref.Run = 7
		e.OKCount = 10
		e.Counted = 12
		e.Code = 3
	case kind == model.AlertMissed:
		e.Text = "missed"
		e.Code = 1795392000
		e.Counted = 4
	case kind == model.AlertLate:
		e.Code, e.Millis = 1795392000, 1795392000_000+90*60_000
	}
	return sinks.Record{Event: e, Encoded: fmt.Append(nil, seq)}
}

func TestComposeTitleAndText(t *testing.T) {
	c := newTestComposer("\x1b[31mfirst\x1b[0m\nsecond\n\nlast: \"quoted\" & <b>\n")
	failed := alertEvent(1, model.AlertFailed, false)
	m := c.compose([]sinks.Record{failed})
	want := `back up failed on 2 of 12 machines: db07, db09 (3 times in a row)
` + time.UnixMilli(failed.Event.Millis).UTC().Format("2006-01-02 15:04 UTC") + `, after a retry
db07: second / last: "quoted" & <b>
db09: no sign
db07: ended with code 3
  first
  second
  last: "quoted" & <b>
https://sp/back up/backup_1
spctl why 'back up'`
	if m.Text != want || m.State != "problem" || m.Title != strings.SplitN(want, "\n", 2)[0] ||
		m.ID != m.Changes[0].ID || m.Link != m.Changes[0].Link {
		t.Errorf("got\n%s\nwant\n%s\n%+v", m.Text, want, m)
	}
	for _, test := range []struct {
		record sinks.Record
		title  string
	}{
		{alertEvent(2, model.AlertFailed, true), "back up is ok again, after 1h30m"},
		{alertEvent(2, model.AlertLate, false), "back up has not finished 1h30m after it was due at 00:00 UTC"},
		{alertEvent(2, model.AlertMissed, false), "back up was not started at 00:00 UTC, and 3 times after that"},
	} {
		if m := c.compose([]sinks.Record{test.record}); m.Title != test.title {
			t.Errorf("title = %q, want %q", m.Title, test.title)
		}
	}
	records := []sinks.Record{
		alertEvent(1, model.AlertFailed, false), alertEvent(2, model.AlertMissed, false),
		alertEvent(3, model.AlertMissed, false), alertEvent(4, model.AlertFailed, true),
	}
	if recovered := c.compose(records); recovered.Title != "back up is ok again, after 1h30m" ||
		recovered.State != "ok" || len(recovered.Changes) != 4 {
		t.Errorf("message = %+v, want a recovery title, state ok and 4 changes", recovered)
	}
	for i := range records {
		records[i].Event.Job += fmt.Sprint(i)
	}
	several := c.compose(records)
	const wantTitle = "1 job failed (back up0), 2 jobs were not started (back up1, back up2), 1 ok again"
	if several.Title != wantTitle || several.ID == m.ID ||
		several.Changes[0].ID != m.ID {
		t.Errorf("message = %+v, want a summary title, its own ID and the same first change ID", several)
	}
}

// Long output is reduced to its first and last lines, and the text stays bounded even for thousands of changes.
func TestComposeLimitsSize(t *testing.T) {
	var long strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&long, "line %d\n", i)
	}
	m := newTestComposer(long.String()).compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
	want := "line 0\nline 1\nline 2\nline 3\n[…]\nline 1995\nline 1996\nline 1997\nline 1998\nline 1999"
	if m.Changes[0].Output != want {
		t.Errorf("output = %s, want the truncated excerpt", m.Changes[0].Output)
	}
	var many []sinks.Record
	for i := range 5000 {
		many = append(many, alertEvent(uint64(i), model.AlertFailed, false))
	}
	m = newTestComposer("x").compose(many)
	_, last, _ := strings.Cut(m.Text, "\nand ")
	if len(m.Text) > maxChatTextBytes || len(m.Changes) != 5000 || !strings.HasSuffix(last, " more") {
		t.Errorf("%d bytes, %d changes, want shortened text and all 5000 changes:\n%s",
			len(m.Text), len(m.Changes), m.Text)
	}
	if short := newTestComposer("x").shortenMessage(m, formNoOutput); len(short.Changes) != maxDetailedChanges ||
		short.OmittedChanges != 5000-maxDetailedChanges || short.ID != m.ID || short.Title != m.Title {
		t.Errorf("shortened message = %+v, want maxDetailedChanges changes, same ID and title", short)
	}
}

// Progress bars, spinners and colors must not hide an error. A message shows lines as a terminal finally would, even if
// only parts of the output are read.
func TestOutputExcerptAppliesTerminalControls(t *testing.T) {
	progress := func(count int, format string) string {
		var b strings.Builder
		for i := range count {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}
	for name, test := range map[string]struct{ output, want string }{
		"carriage returns": {"copying\n" + progress(100, "copied %d%%\r") + "ERROR: disk full\n",
			"copying\nERROR: disk full"},
		"more than is read": {"copying\n" + progress(1000, "copied %d%%\r") + "ERROR: disk full\n",
			"copying\n[…]\nERROR: disk full"},
		"an unfinished line": {progress(1000, "\rcopied %d files"), "[…]\ncopied 999 files"},
		"lines of Windows":   {"one\r\ntwo\r\n", "one\ntwo"},
		"colours at the end": {"\x1b[32m50%\r100%\r\x1b[0m\n", "100%"},
		"backspaces":         {"reading " + progress(100, "%3d%%\b\b\b\b") + "\nE: no\n", "reading  99%\nE: no"},
		"one long line": {strings.Repeat("x", 2*outputReadBytes) + "ERROR\n", strings.Repeat("x", maxLineBytes) +
			"…\n[…]\n…" + strings.Repeat("x", maxLineBytes-len("…ERROR")) + "ERROR"},
	} {
		m := newTestComposer(test.output).compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)})
		if got := m.Changes[0].Output; got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

// The partial lines on both sides of a gap must not be joined, because the command never wrote such a line.
func TestOutputExcerptMarksGaps(t *testing.T) {
	for _, end := range []string{"", strings.Repeat("more\n", outputReadBytes)} {
		c := newTestComposer("")
		c.Outputs = fakeHistory{"row 1 dele9 deleted\n" + end, []model.OutputGap{{Offset: 10, Bytes: 148}}}
		c.Runs = c.Outputs.(fakeHistory)
		got := c.compose([]sinks.Record{alertEvent(1, model.AlertFailed, false)}).Changes[0].Output
		if !strings.HasPrefix(got, "row 1 dele\n[148 bytes left out]\n9 deleted") {
			t.Errorf("excerpt = %.100q, want a marker for the 148 omitted bytes", got)
		}
	}
}

// scriptedSender is a Sender that returns errs in order, and then repeats the last of them. It records every message
// and when it was sent.
type scriptedSender struct {
	errs     []error
	messages []*Message
	times    []time.Time
}

func (s *scriptedSender) Send(_ context.Context, m *Message) error {
	s.messages, s.times = append(s.messages, m), append(s.times, time.Now())
	if len(s.errs) == 0 {
		return nil
	}
	err := s.errs[0]
	if len(s.errs) > 1 || err == nil {
		s.errs = s.errs[1:]
	}
	return err
}

// A message is retried with backoff, and a receiver may extend the delay up to a limit. Events are dropped after a day,
// but only after at least one attempt.
func TestChannelRetriesForOneDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var problems, rejected []string
		reporter := sinks.StatusReporter{
			OnBlocked:  func(text string) { problems = append(problems, text) },
			OnRejected: func(event uint64, text string) { rejected = append(rejected, fmt.Sprint(event, text)) },
		}
		mustDeliver := func(sender *scriptedSender, events ...sinks.Record) {
			channel := &Channel{Name: "ops", Sender: sender, Composer: newTestComposer("x")}
			if err := channel.Deliver(t.Context(), events, reporter); err != nil {
				t.Error(err)
			}
		}
		downErr := errors.New("it is down")
		flaky := &scriptedSender{
			errs: []error{downErr, &RejectionError{Err: downErr, RetryAfter: 5 * time.Minute}, downErr, nil},
		}
		mustDeliver(flaky, alertEvent(1, model.AlertFailed, false))
		if len(flaky.times) != 4 || flaky.times[1].Sub(flaky.times[0]) != time.Second ||
			flaky.times[2].Sub(flaky.times[1]) != 5*time.Minute || len(problems) != 3 || len(rejected) != 0 {
			t.Errorf("attempts at %v, problems %v, want 4 attempts, first waits 1s and 5m, 3 problems",
				flaky.times, problems)
		}
		longWait := &scriptedSender{errs: []error{&RejectionError{Err: downErr, RetryAfter: 23 * time.Hour}, nil}}
		mustDeliver(longWait, alertEvent(1, model.AlertFailed, false))
		if pause := longWait.times[1].Sub(longWait.times[0]); pause != maxRequestedDelay {
			t.Errorf("waited %s when asked to wait 23h, want maxRequestedDelay", pause)
		}
		old, start := alertEvent(1, model.AlertFailed, false), time.Now()
		time.Sleep(23 * time.Hour)
		alwaysDown := &scriptedSender{errs: []error{downErr}}
		mustDeliver(alwaysDown, old, alertEvent(2, model.AlertFailed, false))
		last := alwaysDown.messages[len(alwaysDown.messages)-1]
		if elapsed := time.Since(start); elapsed < 47*time.Hour || elapsed > 48*time.Hour || len(rejected) != 2 ||
			rejected[0][0] != '1' || rejected[1][0] != '2' || len(last.Changes) != 1 ||
			len(alwaysDown.messages) > 32*60 {
			t.Errorf("gave up after %s and %d attempts, rejected %v, want each event dropped after a day",
				elapsed, len(alwaysDown.messages), rejected)
		}
		mustDeliver(&scriptedSender{}, old)
		if len(rejected) != 2 {
			t.Error("an old event was dropped without a delivery attempt")
		}
	})
}

// selectiveSender is a Sender that uses check to accept or reject each message.
type selectiveSender struct {
	check    func(m *Message) error
	titles   []string // of the accepted messages
	texts    []string
	attempts int
}

func (s *selectiveSender) Send(_ context.Context, m *Message) error {
	s.attempts++
	err := s.check(m)
	if err == nil {
		s.titles = append(s.titles, m.Title)
		s.texts = append(s.texts, m.Text)
	}
	return err
}

// A message with rejected content is shortened, and is dropped if the receiver accepts only a notice. If the receiver
// rejects everything, the problem is not the content, and the message is retried.
func TestRejectedMessageDoesNotBlockOthers(t *testing.T) {
	contentErr := &RejectionError{Err: errors.New("answers 400"), IsAboutContent: true}
	rejectLongerThan := func(maxLen int, err error) func(*Message) error {
		return func(m *Message) error {
			if len(m.Text) > maxLen || strings.Contains(m.Text, "EICAR") {
				return err
			}
			return nil
		}
	}
	for name, test := range map[string]struct {
		newCheck     func() func(*Message) error
		maxMessages  int // limit on the number of delivered messages
		wantRejected int
		within       time.Duration
	}{
		"too long":     {func() func(*Message) error { return rejectLongerThan(1500, contentErr) }, 4, 0, 0},
		"far too long": {func() func(*Message) error { return rejectLongerThan(200, contentErr) }, 40, 0, 0},
		"a word in it": {func() func(*Message) error { return rejectLongerThan(1<<20, contentErr) }, 4, 0, 0},
		"a word, and 500": {func() func(*Message) error {
			return rejectLongerThan(1<<20, &RejectionError{Err: errors.New("answers 500")})
		}, 5, 0, time.Minute},
		"by its id": {func() func(*Message) error {
			return func(m *Message) error {
				if strings.HasSuffix(m.ID, "-refused") {
					return nil
				}
				return contentErr
			}
		}, 1, 40, 0},
		"by its id, with 403": {func() func(*Message) error {
			return func(m *Message) error {
				if strings.HasSuffix(m.ID, "-refused") {
					return nil
				}
				return &RejectionError{Err: errors.New("answers 403")}
			}
		}, maxSplits + 2, 40, time.Minute},
		"busy between": {func() func(*Message) error {
			n := 0
			return func(m *Message) error {
				n++
				if n%2 == 0 {
					return &RejectionError{Err: errors.New("answers 429"), RetryAfter: time.Second}
				}
				return rejectLongerThan(1500, contentErr)(m)
			}
		}, 4, 0, 10 * time.Minute},
		"a wrong body for an hour": {func() func(*Message) error {
			start := time.Now()
			return func(*Message) error {
				if time.Since(start) < time.Hour {
					return contentErr
				}
				return nil
			}
		}, 1, 0, time.Hour + time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			var events []sinks.Record
			for i := range 40 {
				e := alertEvent(uint64(i), model.AlertFailed, false)
				e.Job = fmt.Sprint("backup-", i)
				events = append(events, e)
			}
			var rejected []string
			reporter := sinks.StatusReporter{
				OnBlocked: func(string) {}, OnRejected: func(_ uint64, text string) {
					rejected = append(rejected, text)
				},
			}
			receiver, start := &selectiveSender{check: test.newCheck()}, time.Now()
			channel := &Channel{Name: "ops", Sender: receiver, Composer: newTestComposer("EICAR")}
			if err := channel.Deliver(t.Context(), events, reporter); err != nil {
				t.Fatal(err)
			}
			elapsed := time.Since(start)
			if len(receiver.titles) == 0 || len(receiver.titles) > test.maxMessages ||
				len(rejected) != test.wantRejected || elapsed > test.within {
				t.Errorf("%s: delivered %q after %s and %d attempts, rejected %.1q, want the case's limits met",
					name, receiver.titles, elapsed, receiver.attempts, rejected)
			}
			if test.wantRejected > 0 && !strings.Contains(rejected[0], `" was refused: answers 40`) {
				t.Errorf("%s: rejection = %s, want it to include the HTTP status", name, rejected[0])
			}
			isShortened := len(receiver.titles) > 1 && test.wantRejected == 0
			for i := range events {
				if isShortened && !strings.Contains(strings.Join(receiver.texts, "\n"), events[i].Job+" failed") {
					t.Errorf("%s: no message names %s", name, events[i].Job)
				}
			}
		})
	}
}

func TestChannelWantsOnlyItsOwnEvents(t *testing.T) {
	c := &Channel{Name: "ops"}
	if !c.Wants(&model.Event{Channels: []string{"chat", "ops"}}) ||
		c.Wants(&model.Event{Channels: []string{"chat"}}) {
		t.Error("want Wants to be true only for events that name this channel")
	}
}

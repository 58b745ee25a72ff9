package notify

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// history is a run of which db07 and db09 failed.
type history struct {
	output string
	gaps   []saltpeter.Gap
}

func (h history) Wrong(run uint64, most int) []saltpeter.Target {
	if run != 7 {
		return nil
	}
	return []saltpeter.Target{
		{Machine: "db07", State: saltpeter.Failed, Code: 3, Stored: uint64(len(h.output))}, {Machine: "db09", State: saltpeter.Unreachable, Text: "no sign"},
	}[:min(most, 2)]
}

func (h history) Output(_ saltpeter.TargetRef, off int64, p []byte) (int, error) {
	return strings.NewReader(h.output).ReadAt(p, off)
}

func (history) Retries(run uint64) int { return int(run) - 6 }

func (h history) Gaps(saltpeter.TargetRef) ([]saltpeter.Gap, error) { return h.gaps, nil }

func composer(output string) *Composer {
	h := history{output: output}
	return &Composer{Cluster: "c", Name: func() string { return "prod" }, Runs: h, Outputs: h, Page: func(job, run string) string {
		return "https://sp/" + job + "/" + run
	}}
}

// event gives an alert; n makes it another one.
func event(n uint64, kind saltpeter.AlertKind, over bool) sinks.Record {
	e := saltpeter.Event{
		Seq: n, Millis: time.Now().UnixMilli(), Type: saltpeter.EventAlertRaised, Job: "back up", Group: "db", State: string(kind), Channels: []string{"ops"},
		Since: time.Now().Add(-90 * time.Minute).UnixMilli(),
	}
	switch {
	case over:
		e.Type, e.Run, e.Ref.Run = saltpeter.EventAlertEnded, "backup_2", 8
	case kind == saltpeter.AlertFailed:
		e.Run, e.Ref.Run, e.OK, e.Counted, e.Code = "backup_1", 7, 10, 12, 3
	case kind == saltpeter.AlertMissed:
		e.Text, e.Code, e.Counted = "missed", 1795392000, 4
	case kind == saltpeter.AlertLate:
		e.Code, e.Millis = 1795392000, 1795392000_000+90*60_000
	}
	return sinks.Record{Event: e, Stored: fmt.Append(nil, n)}
}

func TestWhatAMessageSays(t *testing.T) {
	c := composer("\x1b[31mfirst\x1b[0m\nsecond\n\nlast: \"quoted\" & <b>\n")
	failed := event(1, saltpeter.AlertFailed, false)
	m := c.message([]sinks.Record{failed})
	want := `back up failed on 2 of 12 machines: db07, db09 (3 times in a row)
` + time.UnixMilli(failed.Event.Millis).UTC().Format("2006-01-02 15:04 UTC") + `, after a retry
db07: ended with code 3
  first
  second
  last: "quoted" & <b>
https://sp/back up/backup_1
spctl why 'back up'`
	if m.Text != want || m.State != "problem" || m.Title != strings.SplitN(want, "\n", 2)[0] || m.ID != m.Changes[0].ID || m.Link != m.Changes[0].Link {
		t.Errorf("got\n%s\nwant\n%s\n%+v", m.Text, want, m)
	}
	for _, test := range []struct {
		r     sinks.Record
		title string
	}{
		{event(2, saltpeter.AlertFailed, true), "back up is ok again, after 1h30m"},
		{event(2, saltpeter.AlertLate, false), "back up is not done 1h30m after its time, 00:00 UTC"},
		{event(2, saltpeter.AlertMissed, false), "back up was not started at 00:00 UTC, and 3 times after that"},
	} {
		if m := c.message([]sinks.Record{test.r}); m.Title != test.title {
			t.Errorf("%q, want %q", m.Title, test.title)
		}
	}
	records := []sinks.Record{event(1, saltpeter.AlertFailed, false), event(2, saltpeter.AlertMissed, false), event(3, saltpeter.AlertMissed, false), event(4, saltpeter.AlertFailed, true)}
	if back := c.message(records); back.Title != "back up is ok again, after 1h30m" || back.State != "ok" || len(back.Changes) != 4 {
		t.Errorf("one job that is ok again: %+v", back)
	}
	for i := range records {
		records[i].Event.Job += fmt.Sprint(i)
	}
	several := c.message(records)
	if several.Title != "1 job failed, 2 jobs were not started, 1 ok again" || several.ID == m.ID || several.Changes[0].ID != m.ID {
		t.Errorf("%+v", several)
	}
}

// Long outputs give their beginning and their end, and thousands of changes a text of a bounded length.
func TestMessagesAreBounded(t *testing.T) {
	var long strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&long, "line %d\n", i)
	}
	m := composer(long.String()).message([]sinks.Record{event(1, saltpeter.AlertFailed, false)})
	if want := "line 0\nline 1\nline 2\nline 3\n[…]\nline 1995\nline 1996\nline 1997\nline 1998\nline 1999"; m.Changes[0].Output != want {
		t.Errorf("%s", m.Changes[0].Output)
	}
	var many []sinks.Record
	for i := range 5000 {
		many = append(many, event(uint64(i), saltpeter.AlertFailed, false))
	}
	m = composer("x").message(many)
	_, last, _ := strings.Cut(m.Text, "\nand ")
	if len(m.Text) > chatText || len(m.Changes) != 5000 || !strings.HasSuffix(last, " more") {
		t.Errorf("%d bytes, %d changes:\n%s", len(m.Text), len(m.Changes), m.Text)
	}
	if short := composer("x").in(m, titles); len(short.Changes) != maxDetailed || short.LeftOut != 5000-maxDetailed || short.ID != m.ID || short.Title != m.Title {
		t.Errorf("%+v", short)
	}
}

// Progress bars, spinners and colours hide no error: a message shows lines as a terminal does in the end, also where only parts of an output are read.
func TestMessagesShowWhatProgressEndsWith(t *testing.T) {
	percent := func(most int, form string) string {
		var b strings.Builder
		for i := range most {
			fmt.Fprintf(&b, form, i)
		}
		return b.String()
	}
	for name, test := range map[string]struct{ output, want string }{
		"carriage returns":   {"copying\n" + percent(100, "copied %d%%\r") + "ERROR: disk full\n", "copying\nERROR: disk full"},
		"more than is read":  {"copying\n" + percent(1000, "copied %d%%\r") + "ERROR: disk full\n", "copying\n[…]\nERROR: disk full"},
		"an unfinished line": {percent(1000, "\rcopied %d files"), "[…]\ncopied 999 files"},
		"lines of Windows":   {"one\r\ntwo\r\n", "one\ntwo"},
		"colours at the end": {"\x1b[32m50%\r100%\r\x1b[0m\n", "100%"},
		"backspaces":         {"reading " + percent(100, "%3d%%\b\b\b\b") + "\nE: no\n", "reading  99%\nE: no"},
		"one long line":      {strings.Repeat("x", 2*readOutput) + "ERROR\n", strings.Repeat("x", maxLine) + "…\n[…]\n…" + strings.Repeat("x", maxLine-len("…ERROR")) + "ERROR"},
	} {
		m := composer(test.output).message([]sinks.Record{event(1, saltpeter.AlertFailed, false)})
		if got := m.Changes[0].Output; got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

// Halves of lines around what was left out are not joined: nobody wrote such a line.
func TestMessagesShowWhatWasLeftOut(t *testing.T) {
	for _, end := range []string{"", strings.Repeat("more\n", readOutput)} {
		c := composer("")
		c.Outputs = history{"row 1 dele9 deleted\n" + end, []saltpeter.Gap{{Offset: 10, Bytes: 148}}}
		c.Runs = c.Outputs.(history)
		got := c.message([]sinks.Record{event(1, saltpeter.AlertFailed, false)}).Changes[0].Output
		if !strings.HasPrefix(got, "row 1 dele\n[148 bytes left out]\n9 deleted") {
			t.Errorf("%.100q", got)
		}
	}
}

// answers is a Sender that gives some errors first, and notes what came.
type answers struct {
	errs []error
	got  []*Message
	at   []time.Time
}

func (a *answers) Send(_ context.Context, m *Message) error {
	a.got, a.at = append(a.got, m), append(a.at, time.Now())
	if len(a.errs) == 0 {
		return nil
	}
	err := a.errs[0]
	if len(a.errs) > 1 || err == nil {
		a.errs = a.errs[1:]
	}
	return err
}

// A message is repeated with growing pauses, which a receiver may prolong, but not at will; after a day it is given up, but not before it was tried once.
func TestMessagesAreRepeatedForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var problems, refused []string
		tell := sinks.StatusReporter{Problem: func(text string) { problems = append(problems, text) }, Refused: func(event uint64, text string) { refused = append(refused, fmt.Sprint(event, text)) }}
		bring := func(a *answers, events ...sinks.Record) {
			if err := (&Channel{Name: "ops", Sender: a, Composer: composer("x")}).Bring(t.Context(), events, tell); err != nil {
				t.Error(err)
			}
		}
		down := errors.New("it is down")
		some := &answers{errs: []error{down, &Refusal{Err: down, Wait: 5 * time.Minute}, down, nil}}
		bring(some, event(1, saltpeter.AlertFailed, false))
		if len(some.at) != 4 || some.at[1].Sub(some.at[0]) != time.Second || some.at[2].Sub(some.at[1]) != 5*time.Minute || len(problems) != 3 || len(refused) != 0 {
			t.Errorf("tries at %v, problems %v", some.at, problems)
		}
		greedy := &answers{errs: []error{&Refusal{Err: down, Wait: 23 * time.Hour}, nil}}
		bring(greedy, event(1, saltpeter.AlertFailed, false))
		if pause := greedy.at[1].Sub(greedy.at[0]); pause != waitMost {
			t.Errorf("a receiver that asks for 23 hours is left alone for %s", pause)
		}
		old, began := event(1, saltpeter.AlertFailed, false), time.Now()
		time.Sleep(23 * time.Hour)
		never := &answers{errs: []error{down}}
		bring(never, old, event(2, saltpeter.AlertFailed, false))
		last := never.got[len(never.got)-1]
		if took := time.Since(began); took < 47*time.Hour || took > 48*time.Hour || len(refused) != 2 || refused[0][0] != '1' || refused[1][0] != '2' || len(last.Changes) != 1 || len(never.got) > 32*60 {
			t.Errorf("given up after %s and %d tries: %v", took, len(never.got), refused)
		}
		bring(&answers{}, old)
		if len(refused) != 2 {
			t.Error("an old event was not even tried")
		}
	})
}

// picky is a receiver with an opinion of each message.
type picky struct {
	takes func(m *Message) error
	got   []string // titles, or texts where those are short
	texts []string
	tries int
}

func (p *picky) Send(_ context.Context, m *Message) error {
	p.tries++
	err := p.takes(m)
	if err == nil {
		p.got = append(p.got, m.Title)
		p.texts = append(p.texts, m.Text)
	}
	return err
}

// A message that is refused for itself is sent shorter, and given up if the receiver takes a notice in place of it. One that refuses
// everything has another problem: the message waits.
func TestARefusedMessageHoldsUpNoOthers(t *testing.T) {
	odd := &Refusal{Err: errors.New("answers 400"), Content: true}
	longer := func(most int, err error) func(*Message) error {
		return func(m *Message) error {
			if len(m.Text) > most || strings.Contains(m.Text, "EICAR") {
				return err
			}
			return nil
		}
	}
	for name, test := range map[string]struct {
		takes   func() func(*Message) error
		most    int // messages that arrive
		refused int
		within  time.Duration
	}{
		"too long":     {func() func(*Message) error { return longer(1500, odd) }, 4, 0, 0},
		"far too long": {func() func(*Message) error { return longer(200, odd) }, 40, 0, 0},
		"a word in it": {func() func(*Message) error { return longer(1<<20, odd) }, 4, 0, 0},
		"a word, and 500": {func() func(*Message) error {
			return longer(1<<20, &Refusal{Err: errors.New("answers 500")})
		}, 5, 0, time.Minute},
		"by its id": {func() func(*Message) error {
			return func(m *Message) error {
				if strings.HasSuffix(m.ID, "-refused") {
					return nil
				}
				return odd
			}
		}, 1, 40, 0},
		"by its id, with 403": {func() func(*Message) error {
			return func(m *Message) error {
				if strings.HasSuffix(m.ID, "-refused") {
					return nil
				}
				return &Refusal{Err: errors.New("answers 403")}
			}
		}, maxSplits + 2, 40, time.Minute},
		"busy between": {func() func(*Message) error {
			n := 0
			return func(m *Message) error {
				if n++; n%2 == 0 {
					return &Refusal{Err: errors.New("answers 429"), Wait: time.Second}
				}
				return longer(1500, odd)(m)
			}
		}, 4, 0, 10 * time.Minute},
		"a wrong body for an hour": {func() func(*Message) error {
			began := time.Now()
			return func(*Message) error {
				if time.Since(began) < time.Hour {
					return odd
				}
				return nil
			}
		}, 1, 0, time.Hour + time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			var events []sinks.Record
			for i := range 40 {
				e := event(uint64(i), saltpeter.AlertFailed, false)
				e.Job = fmt.Sprint("backup-", i)
				events = append(events, e)
			}
			var refused []string
			tell := sinks.StatusReporter{Problem: func(string) {}, Refused: func(_ uint64, text string) { refused = append(refused, text) }}
			to, began := &picky{takes: test.takes()}, time.Now()
			if err := (&Channel{Name: "ops", Sender: to, Composer: composer("EICAR")}).Bring(t.Context(), events, tell); err != nil {
				t.Fatal(err)
			}
			took := time.Since(began)
			if len(to.got) == 0 || len(to.got) > test.most || len(refused) != test.refused || took > test.within {
				t.Errorf("%s: %q arrived after %s and %d tries; refused: %.1q", name, to.got, took, to.tries, refused)
			}
			if test.refused > 0 && !strings.Contains(refused[0], `" was refused: answers 40`) {
				t.Errorf("%s: %s", name, refused[0])
			}
			isShortened := len(to.got) > 1 && test.refused == 0
			for i := range events {
				if isShortened && !strings.Contains(strings.Join(to.texts, "\n"), events[i].Job+" failed") {
					t.Errorf("%s: no message names %s", name, events[i].Job)
				}
			}
		})
	}
}

func TestChannelWantsWhatNamesIt(t *testing.T) {
	c := &Channel{Name: "ops"}
	if !c.Wants(&saltpeter.Event{Channels: []string{"chat", "ops"}}) || c.Wants(&saltpeter.Event{Channels: []string{"chat"}}) {
		t.Error("wants another")
	}
}

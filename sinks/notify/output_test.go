package notify

import (
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net/mail"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/sinks"
)

// fakeRun implements sinks.OutputStore for a run on the machines m0, m1 and so on.
type fakeRun struct {
	targets   []model.Target
	outputs   []string
	gaps      []model.OutputGap
	readErr   func() error // called for each read, if it is set
	bytesRead int
}

// newFakeRun returns a run with a successful machine for each output, and a Composer that finds it under any ID.
func newFakeRun(outputs ...string) (*fakeRun, *Composer) {
	r := &fakeRun{outputs: outputs}
	for i, output := range outputs {
		r.targets = append(r.targets, model.Target{
			Ref: model.TargetRef{Target: uint32(i)}, Machine: fmt.Sprint("m", i), State: model.OK,
			StoredBytes: uint64(len(output)),
		})
	}
	c := newTestComposer("")
	c.Outputs = r
	c.Targets = func(_ string, first uint32, yield func(model.Target) bool) {
		for i := int(first); i < len(r.targets); i++ {
			if !yield(r.targets[i]) {
				return
			}
		}
	}
	return r, c
}

func (r *fakeRun) ReadOutput(ref model.TargetRef, off int64, p []byte) (int, error) {
	if r.readErr != nil {
		if err := r.readErr(); err != nil {
			return 0, err
		}
	}
	r.bytesRead += len(p)
	return strings.NewReader(r.outputs[ref.Target]).ReadAt(p, off)
}

func (r *fakeRun) Gaps(model.TargetRef) ([]model.OutputGap, error) { return r.gaps, nil }

// outputEvent returns the output event of a run of the job that alertEvent uses.
func outputEvent(seq uint64, machines int) sinks.Record {
	return sinks.Record{Encoded: fmt.Append(nil, seq),
		Seq: seq, Millis: time.Now().UnixMilli(), Type: model.EventOutput, Job: "back up", Group: "db",
		Run: fmt.Sprint("backup_", seq), Ref: model.TargetRef{Run: 6}, OKCount: machines, Channels: []string{"ops"}}
}

func lateOutputEvent(seq uint64, target uint32) sinks.Record {
	r := outputEvent(seq, 1)
	r.Run = "backup_1"
	r.IsLateResult = true
	r.Ref.Target = target
	r.Machine = fmt.Sprint("m", target)
	return r
}

// composeOutput returns the message for a run in which each machine printed one of the outputs.
func composeOutput(outputs ...string) *Message {
	_, c := newFakeRun(outputs...)
	return c.compose([]sinks.Record{outputEvent(1, len(outputs))})
}

// distinctOutputs returns count different outputs of about size bytes.
func distinctOutputs(count, size int) []string {
	outputs := make([]string, count)
	for i := range outputs {
		outputs[i] = fmt.Sprintf("report %d\n%s", i, strings.Repeat("x\n", size/2))
	}
	return outputs
}

var omittedPattern = regexp.MustCompile(`The output of (\d+) machines? is left out`)

// countMachinesInText returns how many of the distinctOutputs text shows, and how many it says are left out.
func countMachinesInText(text string) (shown, omitted int) {
	if match := omittedPattern.FindStringSubmatch(text); match != nil {
		omitted, _ = strconv.Atoi(match[1])
	}
	return strings.Count(text, ":\n  report "), omitted
}

func TestOutputMessageGroupsEqualOutputs(t *testing.T) {
	synctest.Test(t, testOutputMessageGroupsEqualOutputs)
}

func testOutputMessageGroupsEqualOutputs(t *testing.T) {
	r, c := newFakeRun("bob\n", "USER\tGB\n\n  alice\t12\n", "failed\n", "", "USER\tGB\n\n  alice\t12\n")
	r.targets[2].State = model.Failed
	c.Description = func(string) string { return "Ask the owners." }
	event := outputEvent(1, 3)
	m := c.compose([]sinks.Record{event})
	want := "Output of back up on 3 machines\n" + time.UnixMilli(event.Millis).UTC().Format(timeLayout) + "\n\n" +
		"m1, m4:\n  USER\tGB\n\n    alice\t12\n\nm0:\n  bob\n\n" +
		"Ask the owners.\nhttps://sp/back up/backup_1\nspctl logs backup_1"
	if m.Text != want {
		t.Errorf("text:\n%s\nwant\n%s", m.Text, want)
	}
	change := m.Changes[0]
	if m.State != "ok" || change.Kind != "output" || change.Machines != 3 || change.Since != "" {
		t.Errorf("message = %+v, want state ok and output of 3 machines", m)
	}
}

func TestOutputOfFailedMachinesComesFirstAndIsMarked(t *testing.T) {
	synctest.Test(t, testOutputOfFailedMachinesComesFirstAndIsMarked)
}

func testOutputOfFailedMachinesComesFirstAndIsMarked(t *testing.T) {
	r, c := newFakeRun("same\n", "same\n", "same\n", "partial\n", "slow\n")
	r.targets[2].State, r.targets[2].Code = model.Failed, 4
	r.targets[3].State, r.targets[3].Assumed = model.Lost, true
	r.targets[4].State = model.TimedOut
	event := outputEvent(1, 2)
	event.Counted = 4

	got := c.compose([]sinks.Record{event}).Changes[0]

	want := "m2 (failed with code 4):\n  same\n\nm4 (timeout):\n  slow\n\nm0, m1:\n  same"
	if got.Output != want || got.Title != "Output of back up on 4 machines (2 failed)" || got.Failed != 2 {
		t.Errorf("change = %+v, want 2 of 4 machines failed, and the output %q", got, want)
	}
}

func TestOutputOfFailedMachineIsNotCrowdedOut(t *testing.T) {
	synctest.Test(t, testOutputOfFailedMachineIsNotCrowdedOut)
}

func testOutputOfFailedMachineIsNotCrowdedOut(t *testing.T) {
	r, c := newFakeRun(append(distinctOutputs(1000, 1000), "degraded\n")...)
	r.targets[1000].State, r.targets[1000].Code = model.Failed, 1
	event := outputEvent(1, 1000)
	event.Counted = 1001

	m := c.compose([]sinks.Record{event})

	if !strings.Contains(m.Text, "m1000 (failed with code 1):\n  degraded\n") {
		t.Errorf("text = %s, want the failed machine's output", m.Text)
	}
}

func TestShortenedOutputKeepsBothEnds(t *testing.T) {
	tests := []struct{ name, middle string }{
		{"many lines", strings.Repeat("line\n", 20_000)},
		{"one line", strings.Repeat("é", 50_000) + "\n"},
		{"more than is read", strings.Repeat(strings.Repeat("x", 999)+"\n", 2200)},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := composeOutput("first\n" + test.middle + "3 errors\n")

				for _, text := range []string{m.Text, m.Changes[0].Output} {
					hasEnds := strings.Contains(text, "m0:\n  first\n") && strings.Contains(text, "\n  3 errors")
					if !hasEnds || strings.Count(text, cutMarker) != 1 || !utf8.ValidString(text) {
						t.Errorf("text = %.3000s, want both ends and one marker", text)
					}
				}
			})
		})
	}
}

func TestOutputsThatLookEqualAppearOnce(t *testing.T) {
	synctest.Test(t, testOutputsThatLookEqualAppearOnce)
}

func testOutputsThatLookEqualAppearOnce(t *testing.T) {
	if got := composeOutput("a\n", "a\x1b[0m\n", "a").Changes[0].Output; got != "m0, m1, m2:\n  a" {
		t.Errorf("output = %q, want one group", got)
	}
}

func TestOutputChangeLeavesAlertsOfItsJobUnaffected(t *testing.T) {
	_, c := newFakeRun("report\n")
	m := c.compose([]sinks.Record{alertEvent(1, model.AlertMissed, false), outputEvent(2, 1)})
	if m.State != "problem" || m.Title != "1 job was not started (back up), Output of back up" {
		t.Errorf("after a problem: state %q and title %q, want both changes", m.State, m.Title)
	}
	m = c.compose([]sinks.Record{alertEvent(1, model.AlertFailed, true), outputEvent(2, 1)})
	if m.State != "ok" {
		t.Errorf("after a recovery: state = %q, want ok", m.State)
	}
}

func TestOutputMessageAccountsForEveryMachineWithinLimits(t *testing.T) {
	synctest.Test(t, testOutputMessageAccountsForEveryMachineWithinLimits)
}

func testOutputMessageAccountsForEveryMachineWithinLimits(t *testing.T) {
	for _, test := range []struct{ machines, size int }{{4000, 0}, {4000, 10 << 10}, {3, 1 << 20}, {1, 3 << 20}} {
		r, c := newFakeRun(distinctOutputs(test.machines, test.size)...)
		m := c.compose([]sinks.Record{outputEvent(1, test.machines)})
		if r.bytesRead > maxOutputReadBytes+maxMachineReadBytes {
			t.Errorf("%+v: read %d bytes", test, r.bytesRead)
		}
		for maxBytes, text := range map[int]string{
			maxOutputBytes:                m.Changes[0].Output,
			maxOutputBytes + 1000:         formatChanges(m.Changes, maxMailTextBytes),
			maxChatTextBytes:              m.Text,
			maxTextBytesByForm[formBrief]: c.shortenMessage(m, formBrief).Text,
		} {
			shown, omitted := countMachinesInText(text)
			if len(text) > maxBytes || len(text) < maxBytes/3 || shown == 0 || shown+omitted != test.machines {
				t.Errorf("%+v: %d of %d bytes, %d machines shown and %d left out",
					test, len(text), maxBytes, shown, omitted)
			}
			if test.size > 0 && !strings.Contains(text, cutMarker) {
				t.Errorf("%+v: the text of %d bytes does not say that it is cut", test, maxBytes)
			}
		}
	}
}

func TestLongOutputLeavesRoomForShortOnes(t *testing.T) {
	synctest.Test(t, testLongOutputLeavesRoomForShortOnes)
}

func testLongOutputLeavesRoomForShortOnes(t *testing.T) {
	m := composeOutput(strings.Repeat("long\n", 50_000), "short\n")
	if !strings.Contains(m.Text, "\n  long\n\nm1:\n  short\n") {
		t.Errorf("text = %s, want the short output after the long one", m.Text)
	}
}

func TestEqualOutputOfManyMachinesIsShownOnce(t *testing.T) {
	synctest.Test(t, testEqualOutputOfManyMachinesIsShownOnce)
}

func testEqualOutputOfManyMachinesIsShownOnce(t *testing.T) {
	m := composeOutput(slices.Repeat([]string{"changed pkg.installed vim\n"}, 10_000)...)
	if !regexp.MustCompile(`\nm0, m1, .* and \d+ more:\n  changed pkg.installed vim\n\nhttps`).MatchString(m.Text) {
		t.Errorf("text = %s, want some names, a count, and the output", m.Text)
	}
}

func TestOutputReadingStopsAtDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := newFakeRun(distinctOutputs(4000, 0)...)
		r.readErr = func() error {
			<-time.After(time.Second) // a slow disk
			return nil
		}
		m := c.compose([]sinks.Record{outputEvent(1, 4000)})
		if shown, omitted := countMachinesInText(m.Text); shown != 5 || omitted != 3995 {
			t.Errorf("%d machines shown and %d left out, want 5 and 3995", shown, omitted)
		}
	})
}

// The run's event is delivered after the late results have arrived.
func TestLateResultsAreSentOnlyByTheirOwnEvents(t *testing.T) {
	synctest.Test(t, testLateResultsAreSentOnlyByTheirOwnEvents)
}

func testLateResultsAreSentOnlyByTheirOwnEvents(t *testing.T) {
	r, c := newFakeRun("first\n", "late\n", "later\n", "last\n")
	r.targets[1].AssumptionReplaced = true
	r.targets[2].AssumptionReplaced = true
	m := c.compose([]sinks.Record{outputEvent(1, 2), lateOutputEvent(2, 1)})
	if m.Changes[0].Output != "m0:\n  first\n\nm3:\n  last" || m.Changes[1].Output != "m1:\n  late" ||
		m.Changes[1].Title != "Output of back up on m1 (late result)" || m.Title != "Output of back up" {
		t.Errorf("message = %+v, want m0 and m3, then m1", m)
	}
}

func TestManyLateResultsShareTheLimits(t *testing.T) {
	synctest.Test(t, testManyLateResultsShareTheLimits)
}

func testManyLateResultsShareTheLimits(t *testing.T) {
	r, c := newFakeRun(distinctOutputs(4000, 2000)...)
	var events []sinks.Record
	for i := range r.targets {
		r.targets[i].AssumptionReplaced = true
		events = append(events, lateOutputEvent(uint64(i), uint32(i)))
	}
	m := c.compose(events)
	size := 0
	for i := range m.Changes {
		size += len(m.Changes[i].Output)
	}
	if size > maxOutputBytes || len(m.Text) > maxChatTextBytes || !strings.HasSuffix(m.Text, " more") {
		t.Errorf("%d bytes of output, and this text:\n%s", size, m.Text)
	}
}

func TestOutputMessageExplainsMissingOutput(t *testing.T) {
	synctest.Test(t, testOutputMessageExplainsMissingOutput)
}

func testOutputMessageExplainsMissingOutput(t *testing.T) {
	const deleted = "The output of 1 machine was deleted before it could be sent."
	for name, test := range map[string]struct {
		prepare func(r *fakeRun)
		want    string
	}{
		"run deleted":          {func(r *fakeRun) { r.targets = nil }, deleted},
		"restored unfinished":  {func(r *fakeRun) { r.targets[0].State = model.Lost }, deleted},
		"deleted during reads": {func(r *fakeRun) { r.outputs[0] = "" }, deleted},
		"output deleted": {func(r *fakeRun) {
			r.targets[0].StoredBytes, r.targets[0].LeftOutBytes = 0, 7
			r.gaps = []model.OutputGap{{Bytes: 7, Dropped: true}}
		}, deleted},
		"disk error": {
			func(r *fakeRun) { r.readErr = func() error { return io.ErrNoProgress } },
			"The output of 1 machine could not be read.",
		},
		"output_limit": {func(r *fakeRun) {
			r.targets[0].LeftOutBytes = 9
			r.gaps = []model.OutputGap{{Offset: 2, Bytes: 9}}
		}, "m0:\n  re\n  [9 bytes left out]\n  port"},
	} {
		r, c := newFakeRun("report\n")
		test.prepare(r)
		if got := c.compose([]sinks.Record{outputEvent(1, 1)}).Changes[0].Output; got != test.want {
			t.Errorf("%s: output = %q, want %q", name, got, test.want)
		}
	}
}

func TestOutputChannelWaitsForPendingOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := newFakeRun("report\n")
		fetched := time.Now().Add(time.Minute)
		r.readErr = func() error {
			if time.Now().Before(fetched) {
				return sinks.ErrOutputPending
			}
			return nil
		}
		sender := &scriptedSender{}
		mustDeliver(t, &Channel{Sender: sender, Composer: c, OutputOnly: true}, []sinks.Record{outputEvent(1, 1)})
		if got := sender.messages[0].Changes[0].Output; got != "m0:\n  report" {
			t.Errorf("output = %q, want the fetched output", got)
		}
	})
}

func TestOutputChannelSendsBoundedNumberOfMessages(t *testing.T) {
	for runs, want := range map[int]int{100: 100, 1000: maxOutputMessages} {
		_, c := newFakeRun("report\n")
		var events []sinks.Record
		for i := range runs {
			events = append(events, outputEvent(uint64(i), 1))
		}
		sender := &scriptedSender{}
		mustDeliver(t, &Channel{Sender: sender, Composer: c, OutputOnly: true}, events)
		changes := 0
		for _, m := range sender.messages {
			changes += len(m.Changes)
		}
		if len(sender.messages) != want || changes != runs {
			t.Errorf("%d runs: %d changes in %d messages, want %d messages", runs, changes, len(sender.messages), want)
		}
	}
}

func TestBlankOutputSendsNothing(t *testing.T) { synctest.Test(t, testBlankOutputSendsNothing) }

func testBlankOutputSendsNothing(t *testing.T) {
	_, c := newFakeRun("\n", " \r\n\t\x1b[0m\n")
	sender := &scriptedSender{}
	mustDeliver(t, &Channel{Sender: sender, Composer: c, OutputOnly: true}, []sinks.Record{outputEvent(1, 2)})
	if len(sender.messages) != 0 {
		t.Errorf("sent %+v, want nothing", sender.messages[0])
	}
}

func TestHighstateSendsOnlyChanges(t *testing.T) { synctest.Test(t, testHighstateSendsOnlyChanges) }

func testHighstateSendsOnlyChanges(t *testing.T) {
	highstateOutput := func(changes string) string {
		answer := `{"local": {"pkg_|-vim_|-vim_|-installed": {"result": true, "changes": ` + changes + `}}}`
		parsed := saltstate.ReadCallResult(strings.NewReader(answer), strings.Clone)
		lines, _ := parsed.Summarize(saltstate.SaltCallExit{}, false)
		return strings.Join(lines, "\n") + "\n"
	}
	if m := composeOutput(highstateOutput(`{}`)); m != nil {
		t.Errorf("without changes: sent %q, want nothing", m.Text)
	}
	m := composeOutput(highstateOutput(`{}`), highstateOutput(`{"new": "9"}`))
	if got := m.Changes[0].Output; got != "m1:\n  changed pkg.installed vim" {
		t.Errorf("output = %q, want only the machine that changed", got)
	}
}

func TestRejectedOutputIsReplacedByItsLink(t *testing.T) {
	synctest.Test(t, testRejectedOutputIsReplacedByItsLink)
}

func testRejectedOutputIsReplacedByItsLink(t *testing.T) {
	_, c := newFakeRun("EICAR\n")
	sender := &selectiveSender{check: func(m *Message) error {
		if body, _ := plain.JSONLine(m); strings.Contains(string(body), "EICAR") {
			return &RejectionError{Err: errors.New("virus"), IsAboutContent: true}
		}
		return nil
	}}
	mustDeliver(t, &Channel{Sender: sender, Composer: c, OutputOnly: true}, []sinks.Record{outputEvent(1, 1)})
	if len(sender.texts) != 1 || !strings.Contains(sender.texts[0], "rejected it.\nhttps://sp/back up/backup_1") {
		t.Errorf("texts = %q, want one with a reason and the link", sender.texts)
	}
}

func TestSanitizeText(t *testing.T) {
	for input, want := range map[string]string{
		"\x1b[31mred\x1b[0m\r\nnext\r\n":   "red\nnext",
		"10%\r100%\n":                      "100%",
		"\n\n  a\tb  \n\nc\n\n":            "  a\tb\n\nc",
		"caf\xe9 \x00\x07\u202eok\u2028no": "café ok no",
		"gr\xf6\xdfer, größer, \x81":       "größer, größer, \uFFFD",
		"\x1b[1mbold\x1b(B\x1b[m":          "bold",
		"\x1b]0;unterminated\nvisible":     "visible",
	} {
		if got := sanitizeText(input); got != want {
			t.Errorf("sanitizeText(%q) = %q, want %q", input, got, want)
		}
	}
}

func TestOutputStaysInBodyOfEmail(t *testing.T) { synctest.Test(t, testOutputStaysInBodyOfEmail) }

func testOutputStaysInBodyOfEmail(t *testing.T) {
	var binary strings.Builder
	for i := range 1024 {
		binary.WriteByte(byte(i))
	}
	long := strings.Repeat("é", 5000)
	r, c := newFakeRun("\r\nBcc: other@example.org\r\n.\r\nQUIT\r\n" + binary.String() + "\n" + long)
	r.targets[0].Machine = "m0\r\nBcc: other@example.org"
	backend := &smtpBackend{received: map[string][]string{}}
	address, _ := startSMTPServer(t, backend)
	e := &Email{Server: address, From: "saltpeter@sp-1", To: []string{"ops@example.org"}}
	if err := e.Send(t.Context(), c.compose([]sinks.Record{outputEvent(1, 1)})); err != nil {
		t.Fatal(err)
	}
	raw := backend.received["ops@example.org"][0]
	for line := range strings.Lines(raw) {
		if len(line) > 1000 {
			t.Errorf("a line has %d bytes, which SMTP does not allow", len(line))
		}
	}
	received, err := mail.ReadMessage(strings.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(quotedprintable.NewReader(received.Body))
	if err != nil || received.Header.Get("Bcc") != "" || !utf8.Valid(body) || !strings.Contains(string(body), long) ||
		strings.ContainsAny(string(body), "\x00\x1b") {
		t.Errorf("err = %v, want no extra header and the long line in plain text:\n%.2000s", err, raw)
	}
}

package search

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/sinks"
)

// maxOutput is how much of a machine's output a document holds. Servers take 100 MB in a request by default.
const maxOutput = 16 << 20

// document has the Python program's fields in its order; dashboards are made of them. What is ours follows.
type document struct {
	Job     string `json:"job_name"`
	Group   string `json:"group"`
	Run     string `json:"job_instance"`
	At      string `json:"@timestamp"`
	Code    int    `json:"return_code"`
	Machine string `json:"machine"`
	Output  string `json:"output"`
	Type    string `json:"msg_type"`

	State    string   `json:"state,omitempty"`    // of the machine or the run
	Cause    string   `json:"cause,omitempty"`    // of the run, as saltpeter.Run has it
	Duration *float64 `json:"duration,omitempty"` // seconds, of the command or the run
}

// types are the Python program's names of events. Others make no document.
var types = map[saltpeter.EventType]string{
	saltpeter.EventRunClaimed: "start", saltpeter.EventLauncherError: "test_ping_failed", saltpeter.EventMachineMaintenance: "maintenance",
	saltpeter.EventNoTargets: "no_machines", saltpeter.EventMachineStarted: "machine_start", saltpeter.EventMachineResult: "machine_result",
	saltpeter.EventRunFinished: "end", saltpeter.EventOverlap: "overlap",
}

// History is what the writer asks about a run, if it is still there.
type History interface {
	// Took tells what began a run, and how long the event's machine ran the command, or the whole run took; negative if that isn't known.
	Took(e *saltpeter.Event) (cause string, took time.Duration)
}

// documentOf makes the document of an event. The error is sinks.ErrNotYet or ctx's.
func (w *Writer) documentOf(ctx context.Context, e *saltpeter.Event) (*document, error) {
	d := &document{
		Job: e.Job, Group: e.Group, Run: e.Run, At: time.UnixMilli(e.Millis).UTC().Format("2006-01-02T15:04:05.000000+00:00"),
		Machine: e.Machine, Type: types[e.Type], State: e.State,
	}
	cause, took := w.History.Took(e)
	d.Cause = cause
	if took >= 0 {
		seconds := took.Seconds()
		d.Duration = &seconds
	}
	switch e.Type {
	case saltpeter.EventLauncherError:
		d.Output = e.Text
	case saltpeter.EventRunFinished:
		d.Output = fmt.Sprintf("Completed: %d/%d targets successful", e.OK, e.Counted)
		if e.State != saltpeter.RunOK.String() {
			d.Code = 1
		}
	case saltpeter.EventMachineResult, saltpeter.EventMachineMaintenance:
		d.Code = e.Code
		var out outputBuffer
		if err := w.texts.Body(ctx, &out, e); err != nil && !errors.Is(err, errFull) {
			return nil, err
		}
		d.Output = out.text()
	}
	return d, nil
}

var errFull = errors.New("the document is full")

// outputBuffer takes so much of an output as a document holds.
type outputBuffer struct {
	bytes.Buffer
	cut bool
}

func (b *outputBuffer) Write(p []byte) (int, error) {
	if left := maxOutput - b.Len(); len(p) > left {
		b.cut = true
		b.Buffer.Write(p[:left])
		return left, errFull
	}
	return b.Buffer.Write(p)
}

func (b *outputBuffer) text() string {
	if b.cut {
		return b.String() + "\n[cut: a document holds 16 MiB]\n"
	}
	return b.String()
}

// item is a document on its way.
type item struct {
	index string
	id    string
	event *saltpeter.Event
	doc   *document
	lines []byte // as _bulk takes them
	bare  bool   // it has the Python program's fields alone
}

func (w *Writer) itemOf(ctx context.Context, index string, r *sinks.Record) (*item, error) {
	d, err := w.documentOf(ctx, &r.Event)
	if err != nil {
		return nil, err
	}
	it := &item{index: indexOf(index, r.Millis), id: r.ID(w.Cluster), event: &r.Event, doc: d}
	return it, it.encode()
}

// indexOf names the index of a day.
func indexOf(prefix string, millis int64) string {
	return prefix + time.UnixMilli(millis).UTC().Format("-2006.01.02")
}

func (it *item) encode() error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(map[string]any{"create": map[string]string{"_index": it.index, "_id": it.id}}); err != nil {
		return err
	}
	if err := enc.Encode(it.doc); err != nil {
		return err
	}
	it.lines = b.Bytes()
	return nil
}

// strip takes out the fields that the Python program did not have.
func (it *item) strip() error {
	it.bare, it.doc.State, it.doc.Cause, it.doc.Duration = true, "", "", nil
	return it.encode()
}

// halve takes the second half of a document's output away: the server finds it too large.
func (it *item) halve() (bool, error) {
	if len(it.doc.Output) < 1<<10 {
		return false, nil
	}
	it.doc.Output = it.doc.Output[:len(it.doc.Output)/2] + "\n[cut: the search server takes no larger document]\n"
	return true, it.encode()
}

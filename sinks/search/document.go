package search

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// maxOutputBytes limits the command output in one document. It stays well below the 100 MB that a server accepts in one
// request by default.
const maxOutputBytes = 16 << 20

// eventDocument is the JSON that is indexed for one event. It starts with the fields that the Python Saltpeter wrote,
// in their original order, because users' dashboards depend on them. The last three fields are new.
type eventDocument struct {
	Job     string `json:"job_name"`
	Group   string `json:"group"`
	Run     string `json:"job_instance"`
	At      string `json:"@timestamp"`
	Code    int    `json:"return_code"`
	Machine string `json:"machine"`
	Output  string `json:"output"`
	Type    string `json:"msg_type"`

	State    string   `json:"state,omitempty"`    // state of the target or run
	Cause    string   `json:"cause,omitempty"`    // what started the run, as in model.Run
	Duration *float64 `json:"duration,omitempty"` // seconds that the command or run took
}

// documentTypes maps each type of event to the msg_type field of its document, as the Python Saltpeter wrote it. Events
// of other types produce no document.
var documentTypes = map[model.EventType]string{
	model.EventRunClaimed:         "start",
	model.EventLauncherError:      "test_ping_failed",
	model.EventMachineMaintenance: "maintenance",
	model.EventNoTargets:          "no_machines",
	model.EventMachineStarted:     "machine_start",
	model.EventMachineResult:      "machine_result",
	model.EventRunFinished:        "end",
	model.EventOverlap:            "overlap",
}

// RunHistory looks up the details of a run that its events don't include. The details are available until the run is
// removed from the history.
type RunHistory interface {
	// CauseAndDuration returns what triggered the event's run, such as the schedule, and how long the run took. If the
	// event is one machine's result, the duration is that of the command on that machine. A negative duration means
	// that it is unknown.
	CauseAndDuration(e *model.Event) (cause string, elapsed time.Duration)
}

// newEventDocument builds the search document for an event. It can fail with sinks.ErrOutputPending or the context's
// error.
func (w *Writer) newEventDocument(ctx context.Context, e *model.Event) (*eventDocument, error) {
	doc := &eventDocument{
		Job:     e.Job,
		Group:   e.Group,
		Run:     e.Run,
		At:      time.UnixMilli(e.Millis).UTC().Format("2006-01-02T15:04:05.000000+00:00"),
		Machine: e.Machine,
		Type:    documentTypes[e.Type],
		State:   e.State,
	}

	cause, elapsed := w.History.CauseAndDuration(e)
	doc.Cause = cause
	if elapsed >= 0 {
		doc.Duration = new(elapsed.Seconds())
	}

	switch e.Type {
	case model.EventLauncherError:
		doc.Output = e.Text
	case model.EventRunFinished:
		succeeded, total := e.OKCount, e.Counted
		doc.Output = fmt.Sprintf("Completed: %d/%d targets successful", succeeded, total)
		if e.State != model.RunOK.String() {
			doc.Code = 1
		}
	case model.EventMachineResult, model.EventMachineMaintenance:
		doc.Code = e.Code
		var out limitedOutputBuffer
		if err := w.renderer.WriteResultBody(ctx, &out, e); err != nil && !errors.Is(err, errDocumentFull) {
			return nil, err
		}
		doc.Output = out.text()
	}
	return doc, nil
}

var errDocumentFull = errors.New("the document is full")

// limitedOutputBuffer collects up to maxOutputBytes of output, and then fails with errDocumentFull.
type limitedOutputBuffer struct {
	bytes.Buffer
	truncated bool
}

func (b *limitedOutputBuffer) Write(p []byte) (int, error) {
	if remaining := maxOutputBytes - b.Len(); len(p) > remaining {
		b.truncated = true
		b.Buffer.Write(p[:remaining])
		return remaining, errDocumentFull
	}
	return b.Buffer.Write(p)
}

func (b *limitedOutputBuffer) text() string {
	if b.truncated {
		return b.String() + "\n[truncated: documents are limited to 16 MiB]\n"
	}
	return b.String()
}

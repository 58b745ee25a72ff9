package notify

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// failedMachines is a history whose run has the given failures. Each failure's output has the same index.
type failedMachines struct {
	fakeHistory
	targets []model.Target
	outputs []string
}

func (h *failedMachines) add(target model.Target, output string) {
	target.Ref.Target = uint32(len(h.targets))
	target.StoredBytes = uint64(len(output))
	h.targets = append(h.targets, target)
	h.outputs = append(h.outputs, output)
}

func (h *failedMachines) FailedTargets(_ uint64, limit int) []model.Target {
	return slices.Clone(h.targets[:min(limit, len(h.targets))])
}

func (h *failedMachines) ReadOutput(ref model.TargetRef, offset int64, p []byte) (int, error) {
	return strings.NewReader(h.outputs[ref.Target]).ReadAt(p, offset)
}

func (h *failedMachines) composeChange() Change {
	composer := newTestComposer("")
	composer.Runs = h
	composer.Outputs = h
	record := alertEvent(1, model.AlertFailed, false)
	record.Event.OKCount = 0
	record.Event.Counted = len(h.targets)
	record.Event.Code = 1
	return composer.compose([]sinks.Record{record}).Changes[0]
}

func TestFailureListsMessagesByFrequency(t *testing.T) {
	var h failedMachines
	h.add(model.Target{Machine: "a", State: model.Failed, Code: 1}, "ERROR: disk full\ncleaning up\n")
	h.add(model.Target{Machine: "b", State: model.Failed, Code: 22}, "error: HTTP 401\n")
	h.add(model.Target{Machine: "c", State: model.Failed, Code: 22}, "error: HTTP 503\n")
	want := []string{"2 machines: error: HTTP [401 | 503]", "a: ERROR: disk full"}
	if got := h.composeChange().Messages; !slices.Equal(got, want) {
		t.Errorf("messages = %q, want %q", got, want)
	}
}

func TestFailureOfStoppedRolloutNamesOnlyMachinesThatRan(t *testing.T) {
	var h failedMachines
	h.add(model.Target{Machine: "a", State: model.Failed, Code: 1}, "")
	for _, machine := range []string{"b", "c"} {
		h.add(model.Target{Machine: machine, State: model.NotStarted, EndReason: model.ReasonCanceled}, "")
	}
	const want = "back up failed on a and was stopped; 2 machines not started"
	if got := h.composeChange().Title; got != want {
		t.Errorf("title = %q, want %q", got, want)
	}
}

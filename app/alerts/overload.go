package alerts

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// overloadPeriod is a time in which every check has found too much work.
type overloadPeriod struct {
	since     time.Time // zero outside such a time
	lostStart bool
	channels  []string // of the jobs that have lost a start
}

// detectOverload returns an alert if the cluster has had too much work for a minute, and that has cost a start.
func (w *Watcher) detectOverload(view *fsm.View, active []model.Alert) []model.Alert {
	if w.Backlog == nil {
		return nil
	}
	shares := w.Backlog()
	warning := shares.Warning()
	period := &w.overload
	if warning == "" {
		*period = overloadPeriod{}
		return nil
	}

	if period.since.IsZero() {
		period.since = w.firstSeen(model.Alert{Kind: model.AlertOverload})
	}
	for name, share := range shares {
		if status, ok := view.Job(name); ok && share.CausedSkip {
			period.lostStart = true
			period.channels = append(period.channels, status.Job.Notify...)
		}
	}
	slices.Sort(period.channels)
	period.channels = slices.Compact(period.channels)

	alert := model.Alert{
		Kind: model.AlertOverload, Text: strings.ToUpper(warning[:1]) + warning[1:], Channels: period.channels,
	}
	hasChannel := len(period.channels)+len(view.Settings().Notify) > 0
	isDue := hasChannel && period.lostStart && time.Since(period.since) >= debounceDelay
	if !isDue && !containsAlert(active, alert) {
		return nil
	}
	return []model.Alert{alert}
}

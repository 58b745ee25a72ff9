package alerts

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
)

func TestOverloadAlertsEachChannelOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noProblem := func() string { return "" }
		store, stop := startWatch(t, noProblem,
			&model.Job{Name: "a", Notify: []string{"db"}}, &model.Job{Name: "b", Notify: []string{"db", "web"}})
		stop()
		var current atomic.Value
		w := Watcher{
			State: store.Store, Wall: time.Now, SaltFault: noProblem,
			Cluster: func(context.Context) (api.Cluster, map[string]health.HostReport) { return api.Cluster{}, nil },
			Backlog: func() backlog.ByJob { return current.Load().(backlog.ByJob) },
		}
		go w.Lead(t.Context(), storeProposer{store})
		late := backlog.JobBacklog{LaunchAge: time.Minute}
		lost := backlog.JobBacklog{CausedSkip: true}
		time.Sleep(time.Second)

		for i, step := range []struct {
			backlog backlog.ByJob
			seconds time.Duration
			want    string // the channels of each message
		}{
			{backlog.ByJob{"a": lost}, 50, ""},
			{nil, 10, ""},
			{backlog.ByJob{"a": late, "b": late}, 300, ""},
			{backlog.ByJob{"a": lost, "b": late}, 300, "[ops db]"},
			{backlog.ByJob{"a": lost, "b": lost}, 300, "[web]"},
			{nil, 50, ""},
			{nil, 30, "[ops db web]"},
		} {
			before := len(store.View().RecentAlertEvents())
			current.Store(step.backlog)
			time.Sleep(step.seconds * time.Second)

			got := ""
			for _, event := range store.View().RecentAlertEvents()[before:] {
				got += fmt.Sprint(event.Channels)
			}
			if got != step.want {
				t.Errorf("step %d: messages to %q, want %q", i, got, step.want)
			}
		}
	})
}

package notify

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// fakeAlertmanager knows alerts by their labels, and pages for each that begins to fire.
type fakeAlertmanager struct {
	t      *testing.T
	server *httptest.Server
	firing map[string]alertmanagerAlert
	pages  int
}

func newFakeAlertmanager(t *testing.T) *fakeAlertmanager {
	f := &fakeAlertmanager{t: t, firing: map[string]alertmanagerAlert{}}
	f.server = httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_ = json.NewEncoder(w).Encode(slices.Collect(maps.Values(f.firing)))
			return
		}
		var alerts []alertmanagerAlert
		_ = json.NewDecoder(r.Body).Decode(&alerts)
		for _, alert := range alerts {
			f.put(alert)
		}
	}))
	return f
}

func (f *fakeAlertmanager) put(alert alertmanagerAlert) {
	key := fmt.Sprint(alert.Labels)
	if end, _ := time.Parse(time.RFC3339, alert.EndsAt); time.Until(end) <= 0 {
		delete(f.firing, key)
		return
	}
	if _, fires := f.firing[key]; !fires {
		f.pages++
	}
	alert.StartsAt = strings.Replace(alert.StartsAt, "Z", ".000Z", 1)
	f.firing[key] = alert
}

// newLeader returns the sender of a node that has just become the leader of a cluster.
func (f *fakeAlertmanager) newLeader(clusterID string) *Alertmanager {
	client := f.server.Client()
	return &Alertmanager{
		Addresses: []string{f.server.URL}, Client: client, ClusterID: clusterID,
		UpgradedAt: func() int64 { return 1 },
		Authorize:  func(*http.Request) error { return nil },
	}
}

func (f *fakeAlertmanager) send(leader *Alertmanager, clusterName string, event sinks.Record) {
	f.t.Helper()
	m := newTestComposer("").compose([]sinks.Record{event})
	m.Cluster = clusterName
	if err := leader.Send(f.t.Context(), m); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fakeAlertmanager) assert(pages, firing int) {
	f.t.Helper()
	if f.pages != pages || len(f.firing) != firing {
		f.t.Errorf("%d pages, firing %v, want %d and %d alerts", f.pages, f.firing, pages, firing)
	}
}

func failureAndRecovery() (failure, recovery sinks.Record) {
	return alertEvent(1, model.AlertFailed, false), alertEvent(2, model.AlertFailed, true)
}

func TestClustersWithSameNameHaveTheirOwnAlerts(t *testing.T) {
	for _, name := range []string{"", "prod"} {
		t.Run("name "+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeAlertmanager(t)
				failure, recovery := failureAndRecovery()

				f.send(f.newLeader("one"), name, failure)
				f.send(f.newLeader("two"), name, failure)
				f.send(f.newLeader("one"), name, recovery)

				f.assert(2, 1)
			})
		})
	}
}

func TestClustersThatFailAtSameMomentAreSeparatedByNextRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeAlertmanager(t)
		failure, recovery := failureAndRecovery()
		one, two := f.newLeader("one"), f.newLeader("two")
		f.send(one, "prod", failure)
		clear(f.firing) // so the second cluster doesn't see the first one's alert, and takes its place
		f.send(two, "prod", failure)

		f.send(one, "prod", failure)
		f.send(two, "prod", recovery)

		f.assert(3, 1)
	})
}

func TestOpenAlertKeepsItsLabelsAfterRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeAlertmanager(t)
		failure, recovery := failureAndRecovery()
		leader := f.newLeader("one")

		f.send(leader, "old", failure)
		f.send(leader, "new", failure)
		f.send(f.newLeader("one"), "new", recovery)

		f.assert(1, 0)
	})
}

func TestOpenAlertKeepsItsLabelsAfterUpgrade(t *testing.T) {
	for _, name := range []string{"", "prod"} {
		t.Run("name "+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeAlertmanager(t)
				failure, recovery := failureAndRecovery()
				change := newTestComposer("").changeFromEvent(&failure, false)
				f.put(toAlertmanagerAlert(name, &change, alertVariant{}, time.Now()))

				leader := f.newLeader("one")
				leader.UpgradedAt = func() int64 { return failure.SinceMillis + 1000 }

				f.send(leader, name, failure)
				f.send(f.newLeader("one"), "renamed", recovery)

				f.assert(1, 0)
			})
		})
	}
}

func TestOlderLeaderContinuesAlertDuringUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeAlertmanager(t)
		failure, _ := failureAndRecovery()
		change := newTestComposer("").changeFromEvent(&failure, false)
		leader := f.newLeader("one")
		leader.UpgradedAt = func() int64 { return 0 }

		f.send(leader, "", failure)
		f.put(toAlertmanagerAlert("", &change, alertVariant{}, time.Now()))

		f.assert(1, 1)
	})
}

func TestEachTestMessagePages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeAlertmanager(t)

		for range 2 {
			if err := f.newLeader("one").Send(t.Context(), newTestComposer("").TestMessage("n", "am")); err != nil {
				t.Fatal(err)
			}
		}

		f.assert(2, 2)
	})
}

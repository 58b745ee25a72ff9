//go:build system

package form

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
)

// TestNewFeaturesBesideAnOlderNode: while one node still has an older program, what it does not know is refused with its name or says what it waits
// for, and all nodes tell the same events. Once it is upgraded, the same files have their effect. SP_OLDER may name a released program.
func TestNewFeaturesBesideAnOlderNode(t *testing.T) {
	r := newRig(t)
	documents := make(chan struct{}, 1)
	search := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.URL.Path == "/_bulk" {
			select {
			case documents <- struct{}{}:
			default:
			}
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer search.Close()
	older := os.Getenv("SP_OLDER")
	if older == "" {
		older = r.buildOlder()
	}
	all := []string{r.addr(1), r.addr(2), r.addr(3)}
	for i := 1; i <= 3; i++ {
		r.Nodes[i-1].Bin = older
		r.start(i, all...)
	}
	r.begin()
	r.healthy(2)
	r.firstTick()
	r.become(1, "")
	r.become(2, "")
	if r.healthy(1) == 3 { // whose program would take the files as it knows them
		if _, err := r.nodes[1].TransferLeader(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
	}

	r.addJob("saltpeter_config: {elasticsearch: '" + search.URL + "'}\n") // the first release knew the setting
	r.until("the search server says what it waits for", func(ctx context.Context) (bool, error) {
		got, err := r.nodes[1].Status(ctx)
		if err == nil && (len(got.Value.Readers) != 1 || !strings.Contains(got.Value.Readers[0].Problem, "has to be upgraded")) {
			err = fmt.Errorf("%+v", got.Value.Readers)
		}
		return err == nil, err
	})
	r.addJob("saltpeter_config: {elasticsearch: '" + search.URL + "', shadow: true}\n")
	r.until("a shadow is refused, as n3 does not know it", func(ctx context.Context) (bool, error) {
		got, err := r.nodes[1].Reload(ctx, true)
		if err == nil && got.Value.InForce {
			t.Fatal("files were taken that a member does not know")
		}
		text := fmt.Sprint(got.Value.Problems)
		return strings.Contains(text, "node n3 ") && strings.Contains(text, "doesn't know shadow yet"), cmp.Or(err, errors.New(text))
	})
	r.pushIsRefused(2, "n3")
	r.alike()

	r.become(3, "")
	r.until("the shadow notes what is due", func(ctx context.Context) (bool, error) {
		skips, err := r.nodes[3].Skips(ctx, "tick", 0)
		if n := len(skips.Items); err == nil && (n == 0 || skips.Items[n-1].Reason != "shadow") {
			err = fmt.Errorf("%+v", skips.Items)
		}
		return err == nil, err
	})
	r.addJob("saltpeter_config: {elasticsearch: '" + search.URL + "'}\n") // no shadow any more: the job runs
	select {
	case <-documents:
	case <-time.After(time.Minute):
		t.Error("no document comes after the upgrade")
	}
	r.alike()
}

var errEnough = errors.New("enough")

// alike holds the events of all nodes against each other, up to the last one that the first knows.
func (r *formed) alike() {
	r.t.Helper()
	texts := map[int]string{}
	last := ""
	for i := 1; i <= 3; i++ {
		r.until(fmt.Sprintf("all events of n%d", i), func(ctx context.Context) (bool, error) {
			var all strings.Builder
			err := r.nodes[i].Events(ctx, client.EventsAfter{Since: "0"}, func(e client.StreamEvent) error {
				fmt.Fprintf(&all, "%s %s %s %s\n", e.Event.ID, e.Event.Type, e.Event.Run, e.Event.State)
				if i > 1 && e.Event.ID == last {
					return errEnough
				}
				if i == 1 {
					last = e.Event.ID
				}
				return nil
			})
			texts[i] = all.String()
			return err == nil && i == 1 || errors.Is(err, errEnough), err
		})
	}
	if texts[1] == "" || texts[1] != texts[2] || texts[1] != texts[3] {
		r.t.Errorf("the nodes tell different events:\n%s\n%s\n%s", texts[1], texts[2], texts[3])
	}
}

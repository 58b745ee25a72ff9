package client_test

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
)

// Every response is cut off after its first run. The search must still deliver each run exactly once.
func TestSearchResumesBrokenStream(t *testing.T) {
	n := apitest.New()
	for i := range 3 {
		n.AppendOutput(n.AddRun("j", n.Now().Add(time.Duration(i-9)*time.Minute), "m").Num, 0, []byte("timeout\n"))
	}
	addrs, err := client.ParseAddrs(startServer(t, n, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			recorder := httptest.NewRecorder()
			h.ServeHTTP(recorder, r)
			first, _, _ := bytes.Cut(recorder.Body.Bytes(), []byte("]}\n\n"))
			w.Write(append(first, "]}\n\n"...))
		})
	}))
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Config{Addrs: addrs})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for limit, want := range map[int][]uint64{0: {3, 2, 1}, 2: {3, 2}} {
		var got []uint64
		end, err := c.Search(t.Context(), url.Values{"q": {"timeout"}}, limit,
			func(r client.Answer[api.FoundRun]) error {
				got = append(got, r.Value.Run.Num)
				return nil
			})
		if err != nil || !slices.Equal(got, want) || end.Complete != (limit == 0) ||
			(end.NextCursor == "") != (limit == 0) {
			t.Errorf("limit %d: runs %v, end %+v, error %v, want each run once and a matching end",
				limit, got, end, err)
		}
		if !end.Missing.AtLeast {
			t.Errorf("limit %d: the count of missing output is reported as exact", limit)
		}
	}
}

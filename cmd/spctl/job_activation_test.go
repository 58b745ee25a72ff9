package main

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
)

func TestJobBecomesActiveJustAfterRequest(t *testing.T) {
	tests := []struct {
		args []string
		want string
	}{
		{[]string{"start", "stuck"}, `stuck_\d+`},
		{[]string{"jobs", "pause", "stuck"}, `not found\n  it has become active just now: try again`},
	}
	for _, test := range tests {
		t.Run(test.args[0], func(t *testing.T) {
			n := apitest.New()
			s, err := server.New(server.Config{Node: n, Now: n.Now})
			if err != nil {
				t.Fatal(err)
			}
			activate := sync.OnceFunc(func() { n.AddJob("stuck", nil) })
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				s.Handler(server.OriginNetwork).ServeHTTP(w, r)
				if r.Method == http.MethodPost {
					activate() // the short response is sent only when the handler returns
				}
			}))
			defer node.Close()

			_, out, errs := runSpctl(t.Context(), n, node.URL, nil, test.args...)

			assertMatches(t, out+errs, test.want)
		})
	}
}

func TestClusterStatusNamesNoPausedJobAsNext(t *testing.T) {
	dir := t.TempDir()
	n := startRealNode(t, dir, "saltpeter_config: {launcher: local, default_wrapper_path: "+dir+"/sp_wrapper}\n"+
		"often: {schedule: '* * * * * *', targets: none, command: date}\n"+
		"rarely: {schedule: '@yearly', targets: none, command: date}\n")
	n.awaitOutput(t, "cluster status", "(often)")

	n.awaitOutput(t, "jobs pause often", "paused")

	out, _ := n.spctl("cluster status")
	assertMatches(t, out, `next .* \(rarely\)`)
}

package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestJobsFilterByName(t *testing.T) {
	n := apitest.SampleNode()
	n.AddJob("rotate_certs", func(j *model.JobStatus) { j.Job.Description = "Renews them.\nOwner: Security" })
	target, err := url.Parse(serve(t, n))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = newTestTransport()
	listRequests := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/v1/jobs" {
			listRequests++
		}
		proxy.ServeHTTP(w, r)
	}))
	defer srv.Close()

	for _, text := range []string{"cert", "rotate*", "owner: sec"} {
		listRequests = 0
		code, out, errs := runSpctl(t.Context(), n, srv.URL, nil, "jobs", text, "-o", "json")
		if code != 0 || strings.Count(out, `"schedule":`) != 1 ||
			!strings.Contains(out, `{"items":[{"name":"rotate_certs"`) || listRequests != 1 {
			t.Errorf("%s: exit %d, %d list requests; want only rotate_certs: %s%s", text, code, listRequests, out, errs)
		}
	}
}

func TestJobDescriptionIsPrintedSafely(t *testing.T) {
	n := apitest.SampleNode()
	n.AddJob("payroll", func(j *model.JobStatus) { j.Job.Description = "Pays \x1b[31mall\n\nOwner: Treasury" })
	addr := serve(t, n)
	for command, want := range map[string]string{
		"jobs show payroll":    "\nAbout      Pays \uFFFD[31mall\n           Owner: Treasury\nGroup ",
		"jobs payroll -o wide": " Pays \uFFFD[31mall\n",
	} {
		_, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Fields(command)...)
		if !strings.Contains(out, want) {
			t.Errorf("%s printed %s%s, want %q", command, out, errs, want)
		}
	}
}

package main

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestScreensShowAllEntriesOfSchedule(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", func(s *model.JobStatus) { s.Job.Schedule.ExtraEntries = "0 17 11 * * * *" })
	addr := serve(t, n)

	for line, want := range map[string]string{
		"jobs":                                  "; 11:17 daily",
		"jobs,show,sync":                        "0 0 * * * * *; 0 17 11 * * * *",
		"jobs,explain,--job,sync,-n,30,-o,json": "T11:17",
		"jobs,explain,--expr,17 11 * * *,--expr,@daily,-o,json": "T11:17",
		"jobs,explain,--expr,@daily,--expr,0 25 * * *":          "0 25 * * *",
	} {
		_, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Split(line, ",")...)

		if !strings.Contains(out+errs, want) {
			t.Errorf("%s printed %s%s; want %q", line, out, errs, want)
		}
	}
}

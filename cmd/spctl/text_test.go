package main

import (
	"strings"
	"testing"
)

func TestOneLongNameDoesNotPadAllRows(t *testing.T) {
	long := strings.Repeat("x", 100)
	for width, want := range map[int]string{0: long + "  ok", 200: long + "  ok", 50: long[:42] + "…  ok"} {
		var out buffer
		c := &cli{environment: environment{out: &out, tty: width > 0, width: width, env: func(string) string { return "" }}, color: "never"}
		jobs := &table{head: []string{"JOB", "STATE"}}
		for _, name := range []string{"backup", long, "vacuum"} {
			jobs.row(name, "ok")
		}
		c.show(jobs)
		if got := out.String(); got != "JOB     STATE\nbackup  ok\n"+want+"\nvacuum  ok\n" {
			t.Errorf("%d columns:\n%s", width, got)
		}
	}
}

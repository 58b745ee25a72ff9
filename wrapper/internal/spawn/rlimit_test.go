package spawn

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestSetRlimit(t *testing.T) {
	ceiling := maxOpenFiles()
	for _, tt := range []struct {
		limit      rlimit
		privileged bool
		want       uint64
		wantErr    string
	}{
		{rlimit{"nofile", unix.RLIM_INFINITY}, true, ceiling, ""},
		{rlimit{"nofile", unix.RLIM_INFINITY}, false, 50, ""},
		{rlimit{"nofile", 60}, true, 60, ""},
		{rlimit{"nofile", 60}, false, 0, "hard limit of 50"},
		{rlimit{"nofile", ceiling + 1}, true, 0, fmt.Sprint("fs.nr_open is ", ceiling)},
		{rlimit{"memlock", unix.RLIM_INFINITY}, true, unix.RLIM_INFINITY, ""},
		{rlimit{"memlock", unix.RLIM_INFINITY}, false, 0, "hard limit of 50"},
	} {
		current := unix.Rlimit{Cur: 10, Max: 50}
		err := setRlimit(1, tt.limit, func(_, resource int, value, old *unix.Rlimit) error {
			if old != nil {
				*old = current
				return nil
			}
			aboveCeiling := resource == unix.RLIMIT_NOFILE && value.Max > ceiling
			if aboveCeiling || (value.Max > current.Max && !tt.privileged) {
				return unix.EPERM
			}
			current = *value
			return nil
		})
		if tt.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("%+v: err = %v, want wantErr", tt, err)
			}
		} else if err != nil || current != (unix.Rlimit{Cur: tt.want, Max: tt.want}) {
			t.Errorf("%+v: rlimit = %+v, %v, want both soft and hard limit set to want", tt, current, err)
		}
	}
}

func TestPrepareAcceptsUnlimitedNofile(t *testing.T) {
	var own unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &own); err != nil {
		t.Fatal(err)
	}
	spec := &model.CommandSpec{Script: "ulimit -n", Limits: model.Limits{"nofile": model.Unlimited}}
	for _, usePtrace := range []bool{true, false} {
		got, err := runAndReadOutput(t, &LocalExecutor{usePtrace: usePtrace, ChildCommand: selfReexecCommand()}, spec)
		if err != nil || (got != fmt.Sprintln(maxOpenFiles()) && got != fmt.Sprintln(own.Max)) {
			t.Errorf("ptrace %v: got %q, %v, want the system maximum or our hard limit", usePtrace, got, err)
		}
	}
}

func TestExplainExceededLimit(t *testing.T) {
	both := model.Limits{"cpu": 60, "memory": 1 << 30}
	for _, tt := range []struct {
		limits  model.Limits
		code    int
		cpuTime time.Duration
		want    string
	}{
		{both, 137, 59 * time.Second, "CPU time of 1m0s (limits: cpu)"},
		{both, 137, 40 * time.Second, "(limits: memory)"},
		{both, 1, time.Hour, ""},
		{both, 153, 0, ""},
		{model.Limits{"cpu": 60}, 137, time.Second, ""},
		{model.Limits{"cpu": model.Unlimited}, 137, time.Hour, ""},
		{model.Limits{"fsize": 0}, 153, 0, "(limits: fsize)"},
		{model.Limits{"stack": 1 << 16}, 139, 0, "(limits: stack)"},
		{nil, 137, time.Hour, ""},
	} {
		got := ExplainExceededLimit(tt.limits, tt.code, tt.cpuTime)
		if !strings.HasSuffix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%+v: explanation = %q, want it to end with the case's text", tt, got)
		}
	}
}

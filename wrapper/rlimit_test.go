package wrapper

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
)

func TestSetLimit(t *testing.T) {
	ceiling := maxOpenFiles()
	for _, c := range []struct {
		limit      limit
		privileged bool
		want       uint64
		wantErr    string
	}{
		{limit{"nofile", unix.RLIM_INFINITY}, true, ceiling, ""},
		{limit{"nofile", unix.RLIM_INFINITY}, false, 50, ""},
		{limit{"nofile", 60}, true, 60, ""},
		{limit{"nofile", 60}, false, 0, "hard limit of 50"},
		{limit{"nofile", ceiling + 1}, true, 0, fmt.Sprint("fs.nr_open is ", ceiling)},
		{limit{"memlock", unix.RLIM_INFINITY}, true, unix.RLIM_INFINITY, ""},
		{limit{"memlock", unix.RLIM_INFINITY}, false, 0, "hard limit of 50"},
	} {
		current := unix.Rlimit{Cur: 10, Max: 50}
		err := setLimit(1, c.limit, func(_, resource int, value, old *unix.Rlimit) error {
			if old != nil {
				*old = current
				return nil
			}
			aboveCeiling := resource == unix.RLIMIT_NOFILE && value.Max > ceiling
			if aboveCeiling || (value.Max > current.Max && !c.privileged) {
				return unix.EPERM
			}
			current = *value
			return nil
		})
		if c.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%+v: got %v", c, err)
			}
		} else if err != nil || current != (unix.Rlimit{Cur: c.want, Max: c.want}) {
			t.Errorf("%+v: got %+v, %v", c, current, err)
		}
	}
}

func TestUnlimitedNofileStarts(t *testing.T) {
	var own unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &own); err != nil {
		t.Fatal(err)
	}
	spec := &saltpeter.Spec{Script: "ulimit -n", Limits: saltpeter.Limits{"nofile": saltpeter.Unlimited}}
	for _, holds := range []bool{true, false} {
		got, err := written(t, &processExecutor{holds: holds, self: selfChild()}, spec)
		if err != nil || (got != fmt.Sprintln(maxOpenFiles()) && got != fmt.Sprintln(own.Max)) {
			t.Errorf("holds %v: got %q, %v", holds, got, err)
		}
	}
}

func TestExceededLimit(t *testing.T) {
	both := saltpeter.Limits{"cpu": 60, "memory": 1 << 30}
	for _, c := range []struct {
		limits  saltpeter.Limits
		code    int
		cpuTime time.Duration
		want    string
	}{
		{both, 137, 59 * time.Second, "CPU time of 1m0s (limits: cpu)"},
		{both, 137, 40 * time.Second, "(limits: memory)"},
		{both, 1, time.Hour, ""},
		{both, 153, 0, ""},
		{saltpeter.Limits{"cpu": 60}, 137, time.Second, ""},
		{saltpeter.Limits{"cpu": saltpeter.Unlimited}, 137, time.Hour, ""},
		{saltpeter.Limits{"fsize": 0}, 153, 0, "(limits: fsize)"},
		{saltpeter.Limits{"stack": 1 << 16}, 139, 0, "(limits: stack)"},
		{nil, 137, time.Hour, ""},
	} {
		got := exceededLimit(c.limits, c.code, c.cpuTime)
		if !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestExecutionNamesTheExceededLimit(t *testing.T) {
	for name, c := range map[string]struct {
		command string
		value   int64
	}{
		"cpu":   {"(while :; do :; done); exit $?", 1},
		"fsize": {"echo text > file", 0},
	} {
		spec := newSpec(c.command)
		spec.Cwd, spec.Limits = t.TempDir(), saltpeter.Limits{name: c.value, "core": 0}
		if r := execute(t, spec); r.ended == nil || !strings.HasSuffix(r.ended.text, "(limits: "+name+")") {
			t.Errorf("%s: ended %+v, declined %+v", name, r.ended, r.declined)
		}
	}
}

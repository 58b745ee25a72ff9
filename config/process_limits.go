package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

// Limits by what they count.
var (
	sizeLimits  = []string{saltpeter.LimitMemory, "as", "core", "data", "fsize", "memlock", "stack"}
	countLimits = []string{"nofile", "nproc", "sigpending"}
	allLimits   = slices.Concat([]string{"cpu", saltpeter.LimitCPUs}, sizeLimits, countLimits)
)

// confined reads limits: what a command may use.
func (r jobReader) confined() {
	f, ok := r.get("limits")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.fail(f, "write limits: {memory: 2GiB, cpus: 1.5, nofile: 65536}",
			"is %s, expected a mapping", f.val.described())
		return
	}
	in := newReader(r.report, f.val, r.inner(f.name))
	r.job.Limits = make(saltpeter.Limits)
	for _, name := range allLimits {
		one, ok := in.get(name)
		if !ok {
			continue
		}
		// memory and cpus are not inherited from the minion, so unlimited is the same as leaving them out.
		perCommand := name == saltpeter.LimitMemory || name == saltpeter.LimitCPUs
		if value := in.readLimit(name, one); value != saltpeter.Unlimited || !perCommand {
			r.job.Limits[name] = value
		}
	}
	in.unknown(func(one field) {
		hint := cmp.Or(suggest.Question(one.name, allLimits), "known: "+strings.Join(allLimits, ", "))
		in.errorf(one.key.at(), in.inner(one.name), hint, "%s is not a limit", printable(one.name))
	})
}

// readLimit returns the value of one limit. It reports at most one error.
func (r *reader) readLimit(name string, f field) int64 {
	switch strings.ToLower(f.val.text) {
	case "unlimited":
		return saltpeter.Unlimited
	case "infinity", "-1": // as in systemd's units and limits.conf
		r.fail(f, "write "+name+": unlimited", "is %s", f.val.described())
		return 0
	}
	switch {
	case slices.Contains(sizeLimits, name):
		return r.readSizeLimit(name, f)
	case slices.Contains(countLimits, name):
		return int64(r.number(name, 0, 1, 1<<30))
	case name == "cpu":
		return r.readCPUTimeLimit(f)
	}
	var cpus float64
	if _, err := fmt.Sscan(f.val.text, &cpus); err == nil && cpus >= 0.01 && cpus <= 4096 {
		return int64(cpus * 1000)
	}
	r.fail(f, "write a number of processors, such as 1.5", "is %s", f.val.described())
	return 0
}

// readSizeLimit returns a limit in bytes. Numbers other than 0 need a unit, because limits.conf counts in KiB.
func (r *reader) readSizeLimit(name string, f field) int64 {
	text, _ := f.val.asText()
	size, err := units.ParseSize(text)
	switch {
	case err != nil:
		r.fail(f, "write a size such as 64KiB or 2GiB, or unlimited", "is %s, expected a size", f.val.described())
	case f.val.kind == kindInt && size != 0:
		hint := fmt.Sprintf("write %s: %sKiB for what limits.conf calls %s", name, f.val.text, f.val.text)
		r.fail(f, hint, "has no unit")
	case name == saltpeter.LimitMemory && size < 1<<20:
		r.fail(f, "write 1MiB or more, or unlimited", "is too little memory for a command")
	}
	return size
}

// readCPUTimeLimit returns the limit cpu in seconds. It needs a unit, because limits.conf counts in minutes.
func (r *reader) readCPUTimeLimit(f field) int64 {
	text, _ := f.val.asText()
	d, err := units.ParseDuration(text)
	switch {
	case err != nil || d < time.Second || d > units.MaxDuration:
		r.fail(f, "write a time such as 90s or 5m, or unlimited", "is %s, expected 1s or more", f.val.described())
	case f.val.kind == kindInt:
		r.fail(f, fmt.Sprintf("write cpu: %sm for what limits.conf calls %s", f.val.text, f.val.text), "has no unit")
	}
	return int64(d.Seconds())
}

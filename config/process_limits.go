package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// The names of the process limits, grouped by unit. Most come from /etc/security/limits.conf. Note that "cpu" limits
// CPU time, while "cpus" limits the number of processors.
var (
	sizeLimits  = []string{model.LimitMemory, "as", "core", "data", "fsize", "memlock", "stack"}
	countLimits = []string{"nofile", "nproc", "sigpending"}
	allLimits   = slices.Concat([]string{"cpu", model.LimitCPUs}, sizeLimits, countLimits)
)

// The allowed ranges of the process limits.
const (
	maxCountLimit  = 1 << 30
	minMemoryLimit = 1 << 20 // bytes
	minCPUs        = 0.01
	maxCPUs        = 4096
)

// readProcessLimits reads the "limits" key, which restricts the memory, CPU and other resources of the command.
func (r jobReader) readProcessLimits() {
	f, ok := r.lookUpKey("limits")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.reportWrongValue(f, "a mapping", "write limits: {memory: 2GiB, cpus: 1.5, nofile: 65536}")
		return
	}

	sub := newMapReader(r.diagnosticReport, f.val, r.keyPath(f.name))
	r.job.Limits = make(model.Limits)
	for _, name := range allLimits {
		limit, ok := sub.lookUpKey(name)
		if !ok {
			continue
		}
		value := sub.readProcessLimit(name, limit)

		// A command inherits most limits from the Salt minion, so "unlimited" changes something. It doesn't inherit
		// memory and cpus, so for those two, "unlimited" is the same as leaving the key out.
		unlimitedByDefault := name == model.LimitMemory || name == model.LimitCPUs
		if value == model.Unlimited && unlimitedByDefault {
			continue
		}
		r.job.Limits[name] = value
	}

	sub.forEachUnknownKey(func(limit yamlField) {
		hint := cmp.Or(suggest.DidYouMean(limit.name, allLimits), "known: "+strings.Join(allLimits, ", "))
		sub.errorf(limit.key.pos(), sub.keyPath(limit.name), hint, "%s is not a limit", replaceUnprintable(limit.name))
	})
}

// readProcessLimit returns the value of one process limit, such as memory or CPU time. If the value is invalid, it
// reports one error.
func (r *mapReader) readProcessLimit(name string, f yamlField) int64 {
	switch strings.ToLower(f.val.text) {
	case "unlimited":
		return model.Unlimited
	case "infinity", "-1": // the spellings that systemd and limits.conf use
		r.reportError(f, "write "+name+": unlimited", "is %s", f.val.describe())
		return 0
	}

	switch {
	case slices.Contains(sizeLimits, name):
		return r.readSizeLimit(name, f)
	case slices.Contains(countLimits, name):
		const valueIfInvalid, minCountLimit = 0, 1
		return int64(r.readInt(name, valueIfInvalid, minCountLimit, maxCountLimit))
	case name == "cpu":
		return r.readCPUTimeLimit(f)
	default: // "cpus"
		return r.readProcessorLimit(f)
	}
}

// readProcessorLimit returns the "cpus" limit, in thousandths of a processor.
func (r *mapReader) readProcessorLimit(f yamlField) int64 {
	number := strings.TrimSpace(f.val.text)
	var words string
	if parts := numberWithWords.FindStringSubmatch(number); parts != nil {
		number, words = parts[1], parts[2]
	}
	cpus, err := strconv.ParseFloat(number, 64)
	isInRange := err == nil && cpus >= minCPUs && cpus <= maxCPUs
	if !isInRange || otherCPUUnit.MatchString(words) {
		r.reportError(f, "write a number of processors, such as 1.5", "is %s", f.val.describe())
		return 0
	}

	if words != "" && !processorUnit.MatchString(words) {
		r.markMisread(r.warnIgnored(f, "write cpus: "+number,
			"is read as a number of processors, and the text after the number is ignored"))
	}
	return int64(cpus * 1000)
}

var (
	// numberWithWords splits a value such as "2 threads" or "4 (half of them)". It doesn't match 1,5 or 1/2 or 50%.
	numberWithWords = regexp.MustCompile(`^(\+?[\d.]+(?:[eE][-+]?\d+)?),?\s*([\pL(#].*)?$`)
	// processorUnit matches a word for processors, as in "2 cores" or "4 vCPUs".
	processorUnit = regexp.MustCompile(`(?i)^(core|v?cpu|processor)s?$`)
	// otherCPUUnit matches the units that don't count processors: 500m doesn't mean 500 of them.
	otherCPUUnit = regexp.MustCompile(
		`(?i)^(([kmg]i?b?|[hnsu]|ms|min)\b|m ?(cpu|core)|mill|micro|nano|per ?cent|pct|[kmg]?hz|share|sec|minute|hour)`)
)

// readSizeLimit returns a process limit in bytes. The value must have a unit unless it is 0, because a bare number is
// ambiguous: in /etc/security/limits.conf it means KiB.
func (r *mapReader) readSizeLimit(name string, f yamlField) int64 {
	text, _ := f.val.pythonStr() // any scalar, as text
	size, err := units.ParseSize(text)
	switch {
	case err != nil:
		r.reportWrongValue(f, "a size", "write a size such as 64KiB or 2GiB, or unlimited")
	case f.val.kind == kindInt && size != 0:
		hint := fmt.Sprintf("write %s: %sKiB for what limits.conf calls %s", name, f.val.text, f.val.text)
		r.reportError(f, hint, "has no unit")
	case name == model.LimitMemory && size < minMemoryLimit:
		r.reportError(f, "write 1MiB or more, or unlimited", "is too little memory for a command")
	}
	return size
}

// readCPUTimeLimit returns the CPU time limit in seconds. The value must have a unit, because a bare number is
// ambiguous: in /etc/security/limits.conf it means minutes.
func (r *mapReader) readCPUTimeLimit(f yamlField) int64 {
	text, _ := f.val.pythonStr() // any scalar, as text
	d, err := units.ParseDuration(text)
	switch {
	case err != nil || d < time.Second || d > units.MaxDuration:
		r.reportWrongValue(f, "1s or more", "write a time such as 90s or 5m, or unlimited")
	case f.val.kind == kindInt:
		hint := fmt.Sprintf("write cpu: %sm for what limits.conf calls %s", f.val.text, f.val.text)
		r.reportError(f, hint, "has no unit")
	}
	return int64(d.Seconds())
}

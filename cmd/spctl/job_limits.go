package main

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// formatLimits returns a job's resource limits on one line, such as "cpu 1m30s, memory 2GiB".
func formatLimits(limits saltpeter.Limits) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		parts = append(parts, name+" "+formatLimit(name, limits[name]))
	}
	return strings.Join(parts, ", ")
}

func formatLimit(name string, value int64) string {
	if value == saltpeter.Unlimited {
		return "unlimited"
	}
	switch name {
	case saltpeter.LimitCPUs: // in thousandths of a CPU
		return strconv.FormatFloat(float64(value)/1000, 'f', -1, 64)
	case "cpu": // CPU time in seconds
		return units.FormatDuration(time.Duration(value) * time.Second)
	case "nofile", "nproc", "sigpending": // plain counts
		return strconv.FormatInt(value, 10)
	}
	return units.FormatSize(value)
}

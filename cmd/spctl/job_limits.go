package main

import (
	"strconv"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// formatLimits returns a job's resource limits on one line, such as "cpu 1m30s, memory 2GiB".
func formatLimits(limits model.Limits) string {
	formatCount := func(n int64) string { return strconv.FormatInt(n, 10) }
	return units.FormatLimits(limits, units.FormatSeconds, formatCount, units.FormatSize)
}

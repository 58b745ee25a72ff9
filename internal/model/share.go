package model

import (
	"fmt"
	"strconv"
	"strings"
)

// Share is a fraction of a run's machines, in hundredths of a percent.
type Share uint16

// FullShare is a [Share] of 100%.
const FullShare Share = 100_00

// ParseShare parses a percentage such as "2%" or "99.5%".
func ParseShare(text string) (Share, error) {
	number, hasPercent := strings.CutSuffix(strings.TrimSpace(text), "%")
	integer, decimals, hasDot := strings.Cut(strings.TrimSpace(number), ".")
	badDecimals := (hasDot && decimals == "") || len(decimals) > 2
	if !hasPercent || badDecimals || strings.ContainsAny(integer+decimals, "+-_ ") {
		return 0, fmt.Errorf("%q is not a percentage with at most two decimals", text)
	}

	// With exactly two decimals, the digits are the number of hundredths: "99.5" becomes "9950".
	twoDecimals := decimals + strings.Repeat("0", 2-len(decimals))
	hundredths, err := strconv.ParseUint(integer+twoDecimals, 10, 16)
	if err != nil || integer == "" || hundredths > uint64(FullShare) {
		return 0, fmt.Errorf("%q is not between 0%% and 100%%", text)
	}
	return Share(hundredths), nil
}

// String formats the share as a percentage that [ParseShare] accepts.
func (s Share) String() string { return strconv.FormatFloat(float64(s)/100, 'f', -1, 64) + "%" }

// CompareRatio compares n/total with the share, without rounding. The result is negative if n/total is less than the
// share, 0 if the two are equal, and positive if n/total is greater.
func (s Share) CompareRatio(n, total int) int { return n*int(FullShare) - int(s)*total }

// MachineLimit is a threshold, either as a number of machines or as a share of them. The zero value means no limit.
type MachineLimit struct {
	Machines int   `json:"machines,omitempty"`
	Share    Share `json:"share,omitempty"`
}

// Reached reports whether n machines are enough to reach the limit. The total argument is the number of machines in the
// run.
func (l MachineLimit) Reached(n, total int) bool {
	if n <= 0 {
		return false
	}
	if l.Machines > 0 && n >= l.Machines {
		return true
	}
	return l.Share > 0 && l.Share.CompareRatio(n, total) >= 0
}

// String formats the limit as it is written in the configuration. It returns "" if there is no limit.
func (l MachineLimit) String() string {
	switch {
	case l.Share > 0:
		return l.Share.String()
	case l.Machines > 0:
		return strconv.Itoa(l.Machines)
	default:
		return ""
	}
}

package ui

import (
	"embed"
	"html/template"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// templateFS holds the template files. They use trim markers ("{{-" and "-}}") to wrap long lines without adding
// whitespace to the page.
//
//go:embed pages/*.html
var templateFS embed.FS

// templates returns the templates of all pages. It parses them on first use, so that commands that serve no pages start
// faster.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(templateFuncs).ParseFS(templateFS, "pages/*.html"))
})

// templateFuncs holds the functions that templates can call, in addition to the methods of page.
var templateFuncs = template.FuncMap{
	"number":         formatNumber[int],
	"numberUint64":   formatNumber[uint64],
	"count":          formatCount[int],
	"countInt64":     formatCount[int64],
	"countUint64":    formatCount[uint64],
	"ordinal":        units.FormatOrdinal,
	"shellQuote":     plain.ShellQuote,
	"times":          formatRepeatCount,
	"size":           formatAnySize,
	"duration":       formatDuration,
	"durationRange":  formatDurationRange,
	"seconds":        func(s float64) string { return formatDuration(int64(s * 1000)) },
	"timestamp":      formatTimestamp,
	"isUnsuccessful": isUnsuccessful,
	"stateClass":     stateClass,
	"stateLabel":     stateLabel,
	"joinParameters": joinParameters,
	"joinNames":      joinNames,
	"capitalize":     capitalize,
	"abbreviate":     abbreviateCommand,
	"splitLinks":     splitLinks,
	"sparkline":      sparkline,
	"yaml":           formatJobYAML,
	"exitCodeText":   api.ExitCodeText,
	"failureText":    api.FailureText,
	"masked":         api.MaskURL,
	"limits":         formatLimits,
	"secretSource":   secretSource,
	"machineLimit":   formatMachineLimit,
	"jobURL":         jobURL,
	"machineURL":     machineURL,
	"runURL":         runURL,
	"deref":          func(n *int64) int64 { return *n },
	"pair":           func(a, b any) []any { return []any{a, b} },
	"inc":            func(n int) int { return n + 1 },
}

package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

// runSuccessThresholds holds the limits that decide whether a run counts as ok:
//   - unreachable is the share of machines that may be unreachable.
//   - success is the share of machines that must succeed, or 0 for all of them.
type runSuccessThresholds struct{ unreachable, success saltpeter.Share }

// readSuccessThresholds reads the keys "unreachable" and "success" from a job or from saltpeter_config.
func (r *mapReader) readSuccessThresholds(fallback runSuccessThresholds) runSuccessThresholds {
	out := runSuccessThresholds{
		unreachable: r.readPercentage("unreachable", fallback.unreachable,
			map[string]saltpeter.Share{"fail": 0, "ignore": saltpeter.FullShare}),
		success: r.readPercentage("success", fallback.success, nil),
	}
	if f, ok := r.lookUpKey("success"); ok && out.success == 0 {
		r.reportError(f, "write 1% or more; to ignore machines that are down, use unreachable: ignore",
			"is zero, so a run would succeed even if every machine failed")
	}
	// Store 100% as the zero value, so that the encoded job is the same as without the key.
	if out.success == saltpeter.FullShare {
		out.success = 0
	}
	return out
}

// readPercentage returns the percentage that key is set to. The value may also be a word from the keywords map, such as
// "ignore".
func (r *mapReader) readPercentage(
	key string, fallback saltpeter.Share, keywords map[string]saltpeter.Share,
) saltpeter.Share {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	text, _ := f.val.pythonStr()
	if s, ok := keywords[strings.ToLower(strings.TrimSpace(text))]; ok {
		return s
	}
	s, err := saltpeter.ParseShare(text)
	if err != nil {
		hint := "write a percentage from 0% to 100%, such as 95%"
		if keywords != nil {
			hint = "write fail, ignore, or the share that may be unreachable, such as 2%"
		}
		r.reportError(f, hint, "is %s", f.val.describe())
		return fallback
	}
	return s
}

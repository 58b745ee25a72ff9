package config

import (
	"strings"

	"github.com/syscollective/saltpeter"
)

// outcome is what a run needs to be ok: of a job, or the default of all.
type outcome struct{ unreachable, success saltpeter.Share }

// readOutcome reads it from a job, or from saltpeter_config.
func (r *reader) readOutcome(fallback outcome) outcome {
	out := outcome{
		unreachable: r.share("unreachable", fallback.unreachable, map[string]saltpeter.Share{"fail": 0, "ignore": saltpeter.Whole}),
		success:     r.share("success", fallback.success, nil),
	}
	if f, ok := r.get("success"); ok && out.success == 0 {
		r.fail(f, "write 1% or more; to ignore machines that are down, use unreachable: ignore", "a run that needs no machine would be ok whatever happens")
	}
	if out.success == saltpeter.Whole { // as if nothing was written: the definition stays the same
		out.success = 0
	}
	return out
}

// share gives a percentage, or what a word stands for.
func (r *reader) share(key string, fallback saltpeter.Share, words map[string]saltpeter.Share) saltpeter.Share {
	f, ok := r.get(key)
	if !ok {
		return fallback
	}
	text, _ := f.val.asText()
	if s, ok := words[strings.ToLower(strings.TrimSpace(text))]; ok {
		return s
	}
	s, err := saltpeter.ParseShare(text)
	if err != nil {
		hint := "write a percentage from 0% to 100%, such as 95%"
		if words != nil {
			hint = "write fail, ignore, or the share that may be unreachable, such as 2%"
		}
		r.fail(f, hint, "is %s", f.val.described())
		return fallback
	}
	return s
}

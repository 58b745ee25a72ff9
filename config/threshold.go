package config

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// runSuccessThresholds holds the limits that decide whether a run on several machines counts as successful.
type runSuccessThresholds struct {
	unreachable model.Share // the share of machines that may be unreachable
	success     model.Share // the share of machines that must succeed; 0 means all of them
}

// readSuccessThresholds reads the keys "unreachable" and "success" from a job or from saltpeter_config.
func (r *mapReader) readSuccessThresholds(fallback runSuccessThresholds) runSuccessThresholds {
	out := runSuccessThresholds{unreachable: r.readUnreachableShare(fallback.unreachable), success: fallback.success}
	if f, ok := r.lookUpKey("success"); ok {
		out.success = r.parsePercentage(f, model.FullShare, "write a percentage up to 100%, such as 95%")
		if out.success == 0 {
			r.reportError(f, "write 1% or more; to ignore machines that are down, use unreachable: ignore",
				"is zero, so a run would succeed even if every machine failed")
		}
	}

	// 100% is the default. Store it as 0, so that the job is encoded the same way as without the key.
	if out.success == model.FullShare {
		out.success = 0
	}
	return out
}

// readUnreachableShare returns the share of machines that may be unreachable. The value of the "unreachable" key is a
// percentage, "fail" (0%) or "ignore" (100%).
func (r *mapReader) readUnreachableShare(fallback model.Share) model.Share {
	f, ok := r.lookUpKey("unreachable")
	if !ok {
		return fallback
	}
	text, _ := f.val.pythonStr() // the value as text, or "" for a list or mapping
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "fail":
		return 0
	case "ignore":
		return model.FullShare
	}
	return r.parsePercentage(f, fallback, "write fail, ignore, or the share that may be unreachable, such as 2%")
}

// readPercentage returns the value of key, which must be a percentage such as 95%.
func (r *mapReader) readPercentage(key string, fallback model.Share) model.Share {
	f, ok := r.lookUpKey(key)
	if !ok {
		return fallback
	}
	return r.parsePercentage(f, fallback, "write a percentage from 0% to 100%, such as 95%")
}

// parsePercentage returns the percentage in f. If the value is invalid, it reports an error with the given hint, and
// returns fallback.
func (r *mapReader) parsePercentage(f yamlField, fallback model.Share, hint string) model.Share {
	text, _ := f.val.pythonStr()
	share, err := model.ParseShare(text)
	if err != nil {
		r.reportError(f, hint, "is %s", f.val.describe())
		return fallback
	}
	return share
}

package config

// maxReadable is the size above which a job or the settings are refused without being read. Between maxEncoded and
// this size they are read first, so that their other problems are reported too.
const maxReadable = 2 * maxEncoded

// Hints for a job that is too large.
const (
	largeTextHint    = "move the text into a script on the machines"
	largeTargetsHint = "name the machines by an expression, or by a nodegroup of the Salt master"
	largeExceptHint  = "exclude fewer dates, or join them into spans"
)

// refuseOversized reports an error and returns true if f is far too large. A few bytes of anchors can stand for
// megabytes, which would take seconds to write out.
func (r *report) refuseOversized(f field, message, hint string) bool {
	if f.val.sizeUpTo(maxReadable) <= maxReadable {
		return false
	}
	r.errorf(f.key.at(), f.name, hint, "%s: more than %d bytes (at most %d)", message, maxReadable, maxEncoded)
	return true
}

// oversizedJobHint returns the hint that fits a job's largest keys.
func oversizedJobHint(job field) string {
	isLarge := func(key string) bool {
		f, ok := job.val.field(key)
		return ok && f.val.sizeUpTo(maxEncoded) > maxEncoded
	}
	switch {
	case isLarge("targets"):
		return largeTargetsHint
	case isLarge("except"):
		return largeExceptHint
	default:
		return largeTextHint
	}
}

// sizeUpTo returns about the number of bytes in v's keys and values, with aliases expanded. It stops counting once
// they exceed limit.
func (v *value) sizeUpTo(limit int) int {
	size := 1 + len(v.text)
	for i := 0; i < len(v.list) && size <= limit; i++ {
		size += v.list[i].sizeUpTo(limit - size)
	}
	for i := 0; i < len(v.fields) && size <= limit; i++ {
		size += len(v.fields[i].name) + v.fields[i].val.sizeUpTo(limit-size)
	}
	return size
}

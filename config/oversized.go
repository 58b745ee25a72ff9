package config

// maxReadable is the size above which a job or the settings are refused without being read. Between maxEncoded and
// this size they are read first, so that their other problems are reported too.
const maxReadable = 2 * maxEncoded

// refuseOversized reports an error and returns true if f is far too large. A few bytes of anchors can stand for
// megabytes, which would take seconds to write out.
func (r *report) refuseOversized(f field, message, hint string) bool {
	if f.val.sizeUpTo(maxReadable) <= maxReadable {
		return false
	}
	r.errorf(f.key.at(), f.name, hint, "%s: more than %d bytes (at most %d)", message, maxReadable, maxEncoded)
	return true
}

// oversizedJobHint returns the hint for a job's first key that is too large by itself.
func oversizedJobHint(job field) string {
	for _, f := range job.val.fields {
		if f.val.sizeUpTo(maxEncoded) > maxEncoded {
			return shrinkHint(f.name)
		}
	}
	return "shorten its longest keys"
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

package config

// maxReadableSize is the size in bytes of the largest job or settings section that is worth validating. Larger ones are
// rejected immediately. It exceeds the real limit, maxEncodedSize, so that a slightly oversized job still gets its
// other problems reported.
const maxReadableSize = 2 * maxEncodedSize

// rejectOversized reports an error and returns true if f is larger than maxReadableSize. A few bytes of YAML aliases
// can expand to megabytes, which would take seconds to encode.
func (r *problemReport) rejectOversized(f yamlField, message, hint string) bool {
	if f.val.sizeUpTo(maxReadableSize) <= maxReadableSize {
		return false
	}
	r.errorf(f.key.pos(), f.name, hint, "%s: more than %d bytes (at most %d)", message, maxReadableSize, maxEncodedSize)
	return true
}

// oversizedJobHint returns advice on shrinking a job that is too large. The advice targets the first key that exceeds
// the size limit by itself, if there is one.
func oversizedJobHint(job yamlField) string {
	for _, f := range job.val.fields {
		if f.val.sizeUpTo(maxEncodedSize) > maxEncodedSize {
			return hintForLargestJobKey(f.name)
		}
	}
	return "shorten its longest keys"
}

// sizeUpTo returns the approximate number of bytes in v's keys and values, with aliases expanded. It stops counting
// once the total exceeds limit.
func (v *yamlValue) sizeUpTo(limit int) int {
	size := 1 + len(v.text)
	for i := 0; i < len(v.list) && size <= limit; i++ {
		size += v.list[i].sizeUpTo(limit - size)
	}
	for i := 0; i < len(v.fields) && size <= limit; i++ {
		size += len(v.fields[i].name) + v.fields[i].val.sizeUpTo(limit-size)
	}
	return size
}

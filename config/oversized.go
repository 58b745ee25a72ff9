package config

// maxReadableSize is the size in bytes of the largest job or settings section that gets validated. Anything larger is
// rejected right away. The value is twice the real size limit, so that users still see the other errors in a slightly
// oversized job.
const maxReadableSize = 2 * maxEncodedSize

// rejectOversized reports an error and returns true if the value of f is larger than maxReadableSize.
func (r *diagnosticReport) rejectOversized(f yamlField, message, hint string) bool {
	// Only estimate the size. A few bytes of YAML aliases can expand to megabytes, which would take seconds to encode.
	if f.val.sizeUpTo(maxReadableSize) <= maxReadableSize {
		return false
	}
	r.errorf(f.key.pos(), f.name, hint, "%s: more than %d bytes (at most %d)", message, maxReadableSize, maxEncodedSize)
	return true
}

// oversizedJobHint returns advice on shrinking a job that is too large. If a single key exceeds the size limit, the
// advice is about that key.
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

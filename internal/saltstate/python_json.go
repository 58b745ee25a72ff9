package saltstate

import "io"

// pythonJSONReader turns the output of Python's json module into valid JSON. Python writes NaN, Infinity and -Infinity,
// which JSON doesn't allow. The reader replaces each with a zero of the same length, such as 0.0 for NaN. That does no
// harm, because these numbers are never shown.
type pythonJSONReader struct {
	in                  io.Reader
	inString, isEscaped bool
	// word and zero are the unread rest of the word that is being overwritten, and the rest of its replacement.
	word, zero string
}

func (r *pythonJSONReader) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	for i, c := range p[:n] {
		switch {
		case r.isEscaped:
			r.isEscaped = false
		case r.inString:
			r.isEscaped = c == '\\'
			r.inString = c != '"' && c != '\n' // a newline ends a string in a truncated answer
		default:
			r.inString = c == '"'
			p[i] = r.replaceNaNAndInfinity(c)
		}
	}
	return n, err
}

// replaceNaNAndInfinity rewrites NaN to 0.0 and Infinity to 0.000000, one byte per call. It returns all other bytes
// unchanged. It treats every N or I as the start of NaN or Infinity, so c must be outside a JSON string.
func (r *pythonJSONReader) replaceNaNAndInfinity(c byte) byte {
	if r.word == "" || r.word[0] != c {
		switch c {
		case 'N':
			r.word, r.zero = "NaN", "0.0"
		case 'I':
			r.word, r.zero = "Infinity", "0.000000"
		default:
			r.word = ""
			return c
		}
	}
	c = r.zero[0]
	r.word = r.word[1:]
	r.zero = r.zero[1:]
	return c
}

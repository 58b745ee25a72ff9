package saltstate

import "io"

// pythonJSONReader turns the output of Python's json module into valid JSON. Python writes NaN, Infinity and -Infinity,
// which JSON doesn't allow. The reader replaces each with a zero of the same length, such as 0.0 for NaN. That does no
// harm, because these numbers are never shown.
type pythonJSONReader struct {
	in        io.Reader
	inString  bool // the next byte is inside a JSON string
	isEscaped bool // the next byte follows a backslash in a string

	// A replacement can span several reads. After the N of NaN, for example, word is "aN" and zero is ".0".
	word string // the rest of the word that is being replaced
	zero string // the rest of its replacement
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

// replaceNaNAndInfinity takes the next byte outside a JSON string, and returns the byte to use in its place. Over
// several calls, NaN becomes 0.0 and Infinity becomes 0.000000. All other bytes stay the same.
func (r *pythonJSONReader) replaceNaNAndInfinity(c byte) byte {
	continuesWord := r.word != "" && r.word[0] == c
	if !continuesWord {
		// Outside a string, N and I can only be the start of NaN and Infinity.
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

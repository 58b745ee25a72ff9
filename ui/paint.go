package ui

import (
	"bytes"
	"fmt"
	"html"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// painter turns what a command wrote to its terminal into HTML: text stays text, colour codes become colour, and other control
// sequences do nothing. It goes on from piece to piece.
type painter struct{ style style }

// style is how text is shown at a place of the output. Colours count from 1; 0 is the terminal's own.
type style struct {
	ink, ground                     int
	bold, faint, slanted, lined, in bool // in: inverse
}

// String is the style for the address of a stream that goes on here; parseStyle is the inverse.
func (s style) String() string {
	flags := 0
	for i, on := range []bool{s.bold, s.faint, s.slanted, s.lined, s.in} {
		if on {
			flags |= 1 << i
		}
	}
	return fmt.Sprintf("%d.%d.%d", s.ink, s.ground, flags)
}

func parseStyle(text string) style {
	var n [3]int
	for i, part := range strings.SplitN(text, ".", 3) {
		v, err := strconv.Atoi(part)
		if err != nil || v < 0 || v > 31 {
			return style{}
		}
		n[i] = v
	}
	on := func(bit int) bool { return n[2]&(1<<bit) != 0 }
	return style{min(n[0], 16), min(n[1], 16), on(0), on(1), on(2), on(3), on(4)}
}

func (s style) classes() string {
	var c []string
	if s.ink > 0 {
		c = append(c, "c"+strconv.Itoa(s.ink-1))
	}
	if s.ground > 0 {
		c = append(c, "g"+strconv.Itoa(s.ground-1))
	}
	for _, f := range []struct {
		on   bool
		name string
	}{{s.bold, "bo"}, {s.faint, "fa"}, {s.slanted, "sl"}, {s.lined, "li"}, {s.in, "in"}} {
		if f.on {
			c = append(c, f.name)
		}
	}
	return strings.Join(c, " ")
}

// maxSequence bounds how much is held back for the end of a control sequence.
const maxSequence = 512

// output is paint for a stretch of output that begins at an offset. Where bytes were left out a line says so.
func (p *painter) output(b *bytes.Buffer, text []byte, from int64, gaps []saltpeter.Gap, last bool) (taken int) {
	list := api.Stretches(text, from, gaps, last)
	for i, s := range list {
		end := i == len(list)-1
		var painted bytes.Buffer
		n := p.paint(&painted, s.Text, last || !end)
		if end && i > 0 && n == 0 && !last {
			return taken // the gap before it is shown with what follows
		}
		if i > 0 {
			fmt.Fprintf(b, "<span class=\"dim\">%s</span>\n", list[i-1].Remark)
		}
		b.Write(painted.Bytes())
		if before := from > 0 || i > 0; !end && (len(s.Text) == 0 && before || len(s.Text) > 0 && s.Text[len(s.Text)-1] != '\n') {
			b.WriteByte('\n') // also where an earlier piece may have ended within a line
		}
		taken += n
	}
	return taken
}

// paint appends HTML for text and tells how many bytes it took. What may be the beginning of a character or sequence stays for the next
// piece, unless this is the last one.
func (p *painter) paint(b *bytes.Buffer, text []byte, last bool) int {
	open := false
	shut := func() {
		if open {
			b.WriteString("</span>")
		}
		open = false
	}
	defer shut()
	put := func(s string) {
		if !open && p.style != (style{}) {
			b.WriteString(`<span class="` + p.style.classes() + `">`)
			open = true
		}
		b.WriteString(s)
	}
	i := 0
	for i < len(text) {
		plain := i
		for plain < len(text) && text[plain] >= ' ' && text[plain] < 0x7f || plain < len(text) && (text[plain] == '\n' || text[plain] == '\t') {
			plain++
		}
		if plain > i {
			put(html.EscapeString(string(text[i:plain])))
			i = plain
			continue
		}
		switch c := text[i]; {
		case c == 0x1b:
			n, codes := sequence(text[i:])
			if n == 0 && !last && len(text)-i < maxSequence {
				return i
			}
			if codes != nil {
				shut()
				p.style.apply(codes)
			}
			i += max(n, 1)
		case c == '\r':
			if i+1 == len(text) && !last {
				return i
			}
			if i+1 < len(text) && text[i+1] != '\n' {
				put("\n") // it would be written over
			}
			i++
		case c < ' ':
			put(string(rune(0x2400 + int(c))))
			i++
		case c == 0x7f:
			put("\u2421")
			i++
		default:
			if !utf8.FullRune(text[i:]) && !last {
				return i
			}
			r, n := utf8.DecodeRune(text[i:])
			if r >= 0x80 && r < 0xa0 || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 {
				r = utf8.RuneError // it would change how others are shown
			}
			put(string(r))
			i += n
		}
	}
	return i
}

// sequence gives the length of the control sequence that text begins with, 0 if its end is not there, and its codes if it is one that sets the
// style.
func sequence(text []byte) (n int, codes []int) {
	if len(text) < 2 {
		return 0, nil
	}
	switch text[1] {
	case '[':
		for n = 2; n < len(text); n++ {
			if text[n] >= 0x40 && text[n] <= 0x7e {
				if text[n] == 'm' {
					codes = numbers(string(text[2:n]))
				}
				return n + 1, codes
			}
			if text[n] < ' ' {
				return n, nil // it was broken off
			}
		}
	case ']', 'P', '_', '^', 'X': // text for the terminal itself, until BEL or ESC \
		for n = 2; n < len(text); n++ {
			if text[n] == 0x07 {
				return n + 1, nil
			}
			if text[n] == 0x1b && n+1 < len(text) {
				return n + 2, nil
			}
			if text[n] == '\n' {
				return n, nil
			}
		}
	case '(', ')', '#', '%':
		if len(text) > 2 {
			return 3, nil
		}
	default:
		return 2, nil
	}
	return 0, nil
}

func numbers(text string) []int {
	codes := []int{}
	for part := range strings.FieldsFuncSeq(strings.ReplaceAll(text, ";;", ";0;"), func(r rune) bool { return r == ';' || r == ':' }) {
		n, err := strconv.Atoi(part)
		if err != nil || len(codes) > 32 {
			return codes
		}
		codes = append(codes, n)
	}
	if len(codes) == 0 {
		codes = append(codes, 0)
	}
	return codes
}

func (s *style) apply(codes []int) {
	for i := 0; i < len(codes); i++ {
		switch c := codes[i]; {
		case c == 0:
			*s = style{}
		case c == 1:
			s.bold = true
		case c == 2:
			s.faint = true
		case c == 3:
			s.slanted = true
		case c == 4:
			s.lined = true
		case c == 7:
			s.in = true
		case c == 22:
			s.bold, s.faint = false, false
		case c == 23:
			s.slanted = false
		case c == 24:
			s.lined = false
		case c == 27:
			s.in = false
		case c >= 30 && c <= 37:
			s.ink = c - 30 + 1
		case c >= 90 && c <= 97:
			s.ink = c - 90 + 9
		case c == 39:
			s.ink = 0
		case c >= 40 && c <= 47:
			s.ground = c - 40 + 1
		case c >= 100 && c <= 107:
			s.ground = c - 100 + 9
		case c == 49:
			s.ground = 0
		case c == 38 || c == 48:
			colour, n := mixed(codes[i+1:])
			if i += n; c == 38 {
				s.ink = colour
			} else {
				s.ground = colour
			}
		}
	}
}

// mixed reads a colour of 256, or of red, green and blue, gives the nearest of the terminal's 16, and tells how many codes it took.
func mixed(codes []int) (colour, taken int) {
	switch {
	case len(codes) >= 2 && codes[0] == 5:
		n := codes[1]
		switch {
		case n < 0 || n > 255:
			return 0, 2
		case n < 16:
			return n + 1, 2
		case n >= 232:
			grey := (n-232)*10 + 8
			return nearest(grey, grey, grey), 2
		default:
			return nearest((n-16)/36*51, (n-16)/6%6*51, (n-16)%6*51), 2
		}
	case len(codes) >= 4 && codes[0] == 2:
		return nearest(codes[1], codes[2], codes[3]), 4
	default:
		return 0, len(codes)
	}
}

func nearest(red, green, blue int) int {
	most := max(red, green, blue)
	if most < 64 {
		return 1
	}
	n := 0
	for bit, part := range []int{red, green, blue} {
		if part*2 > most {
			n |= 1 << bit
		}
	}
	if most > 200 && n != 7 || most > 230 {
		n += 8
	}
	return n + 1
}

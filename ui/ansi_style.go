package ui

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// A command sets its text style with SGR (Select Graphic Rendition) escape sequences. Each one is a list of numeric
// codes. For example, "\x1b[1;31m" has the codes 1 (bold) and 31 (red). Pages show only the 16 basic colors, so other
// colors are replaced by the nearest of those.

// textStyle is the color and emphasis of a command's output at some position.
type textStyle struct {
	foreground, background int
	flags                  int // a combination of flagBold, flagFaint and so on
}

// The colors of a textStyle are the 16 basic terminal colors: eight normal ones, and their bright versions.
// They are numbered from 1, so that the zero textStyle has the default colors.
const (
	defaultColor     = 0
	firstNormalColor = 1
	firstBrightColor = 9
	lastColor        = 16
)

// These bits make up the flags of a textStyle.
const (
	flagBold = 1 << iota
	flagFaint
	flagItalic
	flagUnderline
	flagInverse

	allStyleFlags = flagBold | flagFaint | flagItalic | flagUnderline | flagInverse
)

// String encodes the style as "foreground.background.flags", such as "2.0.1". A browser sends this text back when it
// resumes a stream of output, so that the output continues in the same style.
func (s textStyle) String() string {
	return fmt.Sprintf("%d.%d.%d", s.foreground, s.background, s.flags)
}

// parseTextStyle decodes the result of [textStyle.String]. It returns the default style if text is invalid.
func parseTextStyle(text string) textStyle {
	const maxValue = allStyleFlags // no color has a larger number
	var fields [3]int
	for i, part := range strings.SplitN(text, ".", 3) {
		v, err := strconv.Atoi(part)
		if err != nil || v < 0 || v > maxValue {
			return textStyle{}
		}
		fields[i] = v
	}
	foreground, background, flags := fields[0], fields[1], fields[2]
	return textStyle{foreground: min(foreground, lastColor), background: min(background, lastColor), flags: flags}
}

// cssClasses returns the classes that show the style on a page. The color classes are numbered from 0.
func (s textStyle) cssClasses() string {
	var classes []string
	if s.foreground >= firstNormalColor {
		classes = append(classes, "c"+strconv.Itoa(s.foreground-firstNormalColor))
	}
	if s.background >= firstNormalColor {
		classes = append(classes, "g"+strconv.Itoa(s.background-firstNormalColor))
	}
	addIfSet := func(flag int, class string) {
		if s.flags&flag != 0 {
			classes = append(classes, class)
		}
	}
	addIfSet(flagBold, "bo")
	addIfSet(flagFaint, "fa")
	addIfSet(flagItalic, "sl")
	addIfSet(flagUnderline, "li")
	addIfSet(flagInverse, "in")
	return strings.Join(classes, " ")
}

// These SGR codes begin an extended color, and say what to color. The next code is the mode.
const (
	sgrForegroundColor = 38
	sgrBackgroundColor = 48
	sgrUnderlineColor  = 58
)

// The modes of an extended color.
const (
	modeRGB     = 2 // followed by red, green and blue
	modePalette = 5 // followed by an index into the 256-color palette
)

// parseSGRCodes parses the parameters of an SGR sequence, such as "1;31". An empty parameter means code 0, which resets
// the style. Parsing stops at an invalid parameter, or when there are too many. The result is never nil.
func parseSGRCodes(text string) []int {
	const maxCodes = 32
	codes := []int{}
	for parameter := range strings.SplitSeq(text, ";") {
		var numbers []int
		for part := range strings.SplitSeq(parameter, ":") {
			n, err := strconv.Atoi(cmp.Or(part, "0"))
			if err != nil || len(codes)+len(numbers) > maxCodes {
				return codes
			}
			numbers = append(numbers, n)
		}
		codes = append(codes, toPlainSGRCodes(numbers)...)
	}
	return codes
}

// toPlainSGRCodes converts the numbers of one SGR parameter, such as "4:3" or "38:5:196", to the codes that have the
// same effect without colons. It returns nil if there are no such codes.
func toPlainSGRCodes(numbers []int) []int {
	if len(numbers) == 1 {
		return numbers
	}
	code, mode, values := numbers[0], numbers[1], numbers[2:]
	isColor := code == sgrForegroundColor || code == sgrBackgroundColor
	switch {
	case code == 4 && mode == 0: // no underline
		return []int{24}
	case code == 4: // a kind of underline, such as curly
		return []int{4}
	case isColor && mode == modePalette && len(values) == 1:
		return numbers
	case isColor && mode == modeRGB && len(values) == 3:
		return numbers
	case isColor && mode == modeRGB && len(values) > 3: // the first value names a color space
		return append([]int{code, mode}, values[1:4]...)
	default:
		return nil
	}
}

// applySGR changes the style according to the codes of an SGR sequence. It ignores unknown codes.
func (s *textStyle) applySGR(codes []int) {
	for len(codes) > 0 {
		code, rest := codes[0], codes[1:]
		consumed := 0 // how many of the remaining codes belong to this one
		switch code {
		case sgrForegroundColor:
			s.foreground, consumed = parseExtendedColor(rest)
		case sgrBackgroundColor:
			s.background, consumed = parseExtendedColor(rest)
		case sgrUnderlineColor: // pages don't show this color
			_, consumed = parseExtendedColor(rest)
		default:
			s.applyBasicSGRCode(code)
		}
		codes = rest[consumed:]
	}
}

// applyBasicSGRCode applies a code that takes no further codes as arguments.
func (s *textStyle) applyBasicSGRCode(code int) {
	switch {
	case code == 0:
		*s = textStyle{}
	case code == 1:
		s.flags |= flagBold
	case code == 2:
		s.flags |= flagFaint
	case code == 3:
		s.flags |= flagItalic
	case code == 4:
		s.flags |= flagUnderline
	case code == 7:
		s.flags |= flagInverse
	case code == 22:
		s.flags &^= flagBold | flagFaint
	case code == 23:
		s.flags &^= flagItalic
	case code == 24:
		s.flags &^= flagUnderline
	case code == 27:
		s.flags &^= flagInverse
	case code >= 30 && code <= 37:
		s.foreground = firstNormalColor + code - 30
	case code >= 90 && code <= 97:
		s.foreground = firstBrightColor + code - 90
	case code == 39:
		s.foreground = defaultColor
	case code >= 40 && code <= 47:
		s.background = firstNormalColor + code - 40
	case code >= 100 && code <= 107:
		s.background = firstBrightColor + code - 100
	case code == 49:
		s.background = defaultColor
	}
}

// parseExtendedColor parses the parameters of an ANSI 256-color or RGB escape sequence. It returns the nearest of the
// 16 basic colors, and the number of parameters consumed.
func parseExtendedColor(codes []int) (color, consumed int) {
	switch {
	case len(codes) >= 2 && codes[0] == modePalette:
		return basicColorForPaletteIndex(codes[1]), 2
	case len(codes) >= 4 && codes[0] == modeRGB:
		return nearestColor(codes[1], codes[2], codes[3]), 4
	default:
		return defaultColor, len(codes)
	}
}

// basicColorForPaletteIndex returns the basic color that is nearest to an entry of the 256-color palette.
func basicColorForPaletteIndex(index int) int {
	// The palette has the 16 basic colors, then a cube of 6×6×6 colors, and then 24 shades of gray.
	const (
		firstInCube = 16
		firstGray   = 232
		cubeStep    = 255 / 5 // the six levels of a channel span 0 to 255
	)
	switch {
	case index < 0 || index > 255:
		return defaultColor
	case index < firstInCube:
		return firstNormalColor + index
	case index < firstGray:
		n := index - firstInCube
		red, green, blue := n/36, n/6%6, n%6
		return nearestColor(red*cubeStep, green*cubeStep, blue*cubeStep)
	default:
		gray := (index-firstGray)*10 + 8 // 8, 18, ..., 238
		return nearestColor(gray, gray, gray)
	}
}

// nearestColor returns the basic color that is nearest to an RGB color. Each channel ranges from 0 to 255.
func nearestColor(red, green, blue int) int {
	// The eight hues are numbered by three bits, one each for red, green and blue.
	const black, white = 0b000, 0b111
	brightest := max(red, green, blue)
	if brightest < 64 {
		return firstNormalColor + black
	}
	hue := black
	// A channel is part of the hue if it is more than half as bright as the brightest one.
	for bit, channel := range []int{red, green, blue} {
		if channel*2 > brightest {
			hue |= 1 << bit
		}
	}

	brightThreshold := 200
	if hue == white {
		brightThreshold = 230 // normal white is already a light gray
	}
	if brightest > brightThreshold {
		return firstBrightColor + hue
	}
	return firstNormalColor + hue
}

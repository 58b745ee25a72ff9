package cronexpr

import (
	"errors"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/units"
)

// macros maps each keyword that can replace a whole expression to its fields.
var macros = map[string]Fields{
	"@yearly":   {Sec: "0", Min: "0", Hour: "0", Dom: "1", Mon: "1", Dow: "*", Year: "*"},
	"@monthly":  {Sec: "0", Min: "0", Hour: "0", Dom: "1", Mon: "*", Dow: "*", Year: "*"},
	"@weekly":   {Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "0", Year: "*"},
	"@daily":    {Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	"@midnight": {Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	"@hourly":   {Sec: "0", Min: "0", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	Never:       {Sec: "0", Min: "0", Hour: "0", Dom: "30", Mon: "2", Dow: "*", Year: "*"},
}

// Never is the expression for a job that has only manual runs. It expands to February 30, which never occurs.
const Never = "never"

const (
	macroNames = "@yearly, @monthly, @weekly, @daily, @midnight, @hourly, " + Never
	// maxExprLen is the maximum length of an expression. It allows for seven fields and some space between them.
	maxExprLen = 8 * maxFieldLen
	// scheduleField is the value of [FieldError.Field] for an error in the expression as a whole.
	scheduleField = "schedule"
)

// Parse compiles a cron expression and also returns its fields. The expression is a macro such as @daily, or has one of
// these forms:
//
//	min hour dom mon dow
//	sec min hour dom mon dow
//	sec min hour dom mon dow year
//
// In the first two forms, restricting both the day of the month (dom) and the day of the week (dow) is an error, unless
// opts.Or or opts.And is true.
//
// The error is of type Errors, and its offsets are relative to the start of expr.
func Parse(expr string, opts Options) (Fields, *Schedule, error) {
	if len(expr) > maxExprLen {
		return Fields{}, nil, errorForWholeExpr(expr, fmt.Sprintf("the expression is longer than %d bytes", maxExprLen),
			"write ranges and steps instead of long lists")
	}
	body := trimSpace(expr)
	if strings.HasPrefix(body, "@") || body == Never {
		return parseMacro(expr, body, opts)
	}
	fields, offsets, err := splitFields(expr)
	if err != nil {
		return Fields{}, nil, err
	}
	s, err := Compile(fields, opts)
	errs, _ := errors.AsType[Errors](err)
	for i := range errs {
		errs[i].Offset += offsets[errs[i].Field]
	}
	if offsets["year"] == 0 && !opts.Or && !opts.And && restrictsBothDayFields(fields) {
		errs = append(errs, FieldError{
			Field:  scheduleField,
			Offset: offsets["dom"],
			Len:    offsets["dow"] + len(fields.Dow) - offsets["dom"],
			Text:   truncateText(expr[offsets["dom"] : offsets["dow"]+len(fields.Dow)]),
			Msg: "dom and dow are both restricted: cron runs this on days that match either, " +
				"Saltpeter on days that match both",
			Hint: `set day_match to "or" or "and"`,
		})
	}
	if len(errs) > 0 {
		return Fields{}, nil, errs
	}
	return fields, s, nil
}

func parseMacro(expr, text string, opts Options) (Fields, *Schedule, error) {
	fields, ok := macros[text]
	if !ok {
		hint := "write one of " + macroNames
		lower := strings.ToLower(text)
		if _, ok := macros[lower]; ok {
			hint = fmt.Sprintf("write %q", lower)
		} else if lower == "@annually" {
			hint = `write "@yearly"`
		} else if lower == "@"+Never {
			hint = fmt.Sprintf("write %q", Never)
		}
		errs := errorForWholeExpr(text, "there is no such macro", hint)
		errs[0].Offset = strings.Index(expr, text)
		return Fields{}, nil, errs
	}
	s, err := Compile(fields, opts)
	if err != nil {
		return Fields{}, nil, err
	}
	return fields, s, nil
}

// splitFields splits expr into its fields. It also returns the byte offset of each field, by field name.
func splitFields(expr string) (Fields, map[string]int, error) {
	var texts []string
	var starts []int
	for pos := 0; pos < len(expr); {
		rest := expr[pos:]
		if n := len(rest) - len(strings.TrimLeft(rest, " \t\r\n")); n > 0 {
			pos += n
			continue
		}
		n := strings.IndexAny(rest, " \t\r\n")
		if n < 0 {
			n = len(rest)
		}
		texts = append(texts, rest[:n])
		starts = append(starts, pos)
		pos += n
	}
	firstField := 0
	switch len(texts) {
	case 5:
		firstField = 1
	case 6, 7:
	default:
		return Fields{}, nil, errorForWholeExpr(expr, "the expression has "+units.FormatCount(len(texts), "field"),
			`write 5 (min hour dom mon dow), 6 (sec first) or 7 (sec min hour dom mon dow year), or one of `+macroNames)
	}
	all := [7]string{0: "0", 6: "*"}
	offsets := make(map[string]int, len(all))
	for i, text := range texts {
		all[firstField+i] = text
		offsets[fieldSpecs[firstField+i].name] = starts[i]
	}
	fields := Fields{Sec: all[0], Min: all[1], Hour: all[2], Dom: all[3], Mon: all[4], Dow: all[5], Year: all[6]}
	return fields, offsets, nil
}

func errorForWholeExpr(expr, msg, hint string) Errors {
	return Errors{{Field: scheduleField, Len: len(expr), Text: truncateText(expr), Msg: msg, Hint: hint}}
}

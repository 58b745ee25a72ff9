package cronexpr

import (
	"errors"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// macros maps each shorthand, such as "@daily", to the cron fields that it stands for.
var macros = map[string]Fields{
	"@yearly":   {Sec: "0", Min: "0", Hour: "0", Dom: "1", Mon: "1", Dow: "*", Year: "*"},
	"@monthly":  {Sec: "0", Min: "0", Hour: "0", Dom: "1", Mon: "*", Dow: "*", Year: "*"},
	"@weekly":   {Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "0", Year: "*"},
	"@daily":    {Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	"@midnight": {Sec: "0", Min: "0", Hour: "0", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	"@hourly":   {Sec: "0", Min: "0", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	Never:       {Sec: "0", Min: "0", Hour: "0", Dom: "30", Mon: "2", Dow: "*", Year: "*"},

	// Other schedulers have these too.
	"@annually":    {Sec: "0", Min: "0", Hour: "0", Dom: "1", Mon: "1", Dow: "*", Year: "*"},
	"@30minutes":   everyHour("0", "*/30"),
	"@15minutes":   everyHour("0", "*/15"),
	"@10minutes":   everyHour("0", "*/10"),
	"@5minutes":    everyHour("0", "*/5"),
	"@always":      everyHour("0", "*"),
	"@everysecond": everyHour("*", "*"),
}

func everyHour(seconds, minutes string) Fields {
	return Fields{Sec: seconds, Min: minutes, Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"}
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
		msg := fmt.Sprintf("the expression is longer than %d bytes", maxExprLen)
		return Fields{}, nil, errorForWholeExpr(expr, msg, "write ranges and steps instead of long lists")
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

	// Compile locates each error within its field. Locate it within the expression instead.
	errs, _ := errors.AsType[Errors](err) // Compile returns no other type of error
	for i := range errs {
		errs[i].Offset += offsets[errs[i].Field]
	}

	// Only five or six fields can be mistaken for a classic cron expression, which combines dom and dow differently.
	_, hasYear := offsets["year"]
	if !hasYear && isDayMatchAmbiguous(fields, opts) {
		start := offsets["dom"]
		end := offsets["dow"] + len(fields.Dow)
		errs = append(errs, FieldError{
			Field:  scheduleField,
			Offset: start,
			Len:    end - start,
			Text:   truncateText(expr[start:end]),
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

// parseMacro compiles a macro such as @daily. The name argument must be strings.TrimSpace(expr).
func parseMacro(expr, name string, opts Options) (Fields, *Schedule, error) {
	fields, ok := macros[name]
	if !ok {
		errs := errorForWholeExpr(name, "there is no such macro", unknownMacroHint(name))
		errs[0].Offset = strings.Index(expr, name)
		return Fields{}, nil, errs
	}
	s, err := Compile(fields, opts)
	if err != nil {
		return Fields{}, nil, err
	}
	return fields, s, nil
}

func unknownMacroHint(name string) string {
	lower := strings.ToLower(name)
	_, isOnlyWrongCase := macros[lower]
	switch {
	case isOnlyWrongCase:
		return fmt.Sprintf("write %q", lower)
	case lower == "@"+Never:
		return fmt.Sprintf("write %q", Never)
	}
	return "write one of " + macroNames
}

// splitFields splits expr into its fields. It also returns the byte offset of each field, by field name.
func splitFields(expr string) (Fields, map[string]int, error) {
	words, starts := splitWords(expr)
	if len(words) < 5 || len(words) > 7 {
		return Fields{}, nil, errorForWholeExpr(expr, "the expression has "+units.FormatCount(len(words), "field"),
			`write 5 (min hour dom mon dow), 6 (sec first) or 7 (sec min hour dom mon dow year), or one of `+macroNames)
	}
	firstPos := posSec
	if len(words) == 5 {
		firstPos = posMin
	}

	texts := [7]string{posSec: "0", posYear: "*"} // defaults for the optional fields
	offsets := make(map[string]int, len(texts))
	for i, word := range words {
		pos := firstPos + i
		texts[pos] = word
		offsets[fieldSpecs[pos].name] = starts[i]
	}

	fields := Fields{
		Sec: texts[posSec], Min: texts[posMin], Hour: texts[posHour],
		Dom: texts[posDom], Mon: texts[posMon], Dow: texts[posDow], Year: texts[posYear],
	}
	return fields, offsets, nil
}

// splitWords splits text at white space. It also returns the byte offset at which each word starts.
func splitWords(text string) (words []string, starts []int) {
	const whiteSpace = " \t\r\n"
	for rest := strings.TrimLeft(text, whiteSpace); rest != ""; {
		length := strings.IndexAny(rest, whiteSpace)
		if length < 0 {
			length = len(rest)
		}
		words = append(words, rest[:length])
		starts = append(starts, len(text)-len(rest))
		rest = strings.TrimLeft(rest[length:], whiteSpace)
	}
	return words, starts
}

func errorForWholeExpr(expr, msg, hint string) Errors {
	return Errors{{Field: scheduleField, Len: len(expr), Text: truncateText(expr), Msg: msg, Hint: hint}}
}

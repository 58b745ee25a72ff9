package server

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// maxBodySize limits the size of a JSON request body, in bytes.
	maxBodySize = 1 << 20
	// maxNoteLen limits the length of free text in a request, such as a note or a reason, in bytes.
	maxNoteLen = 1024
	// maxIdempotencyKeyLen limits the length of the Idempotency-Key header, in bytes.
	maxIdempotencyKeyLen = 255
	// maxNameLen limits the length of a name in a request, such as a machine name, in bytes.
	maxNameLen = 255
	// maxMachines limits the number of machine names in one request.
	maxMachines = 10_000
)

// decodeBody decodes the JSON request body into dst, a pointer to a struct. An empty body is valid. If dst is nil, the
// body must have no fields. The returned error lists every invalid field.
func (c *apiCall) decodeBody(dst any) error { return c.decodeBodyWithLimit(dst, maxBodySize) }

// decodeBodyWithLimit is like decodeBody, but accepts a body of up to limit bytes.
func (c *apiCall) decodeBodyWithLimit(dst any, limit int64) error {
	raw, err := io.ReadAll(http.MaxBytesReader(c.w, c.r.Body, limit))
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return model.Errorf(model.CodeTooLarge, "the body has more than %d bytes", tooLarge.Limit)
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "read body: %w", err)
	}

	if len(bytes.TrimSpace(raw)) == 0 {
		return nil
	}
	if err := requireJSONContentType(c.r.Header.Get("Content-Type")); err != nil {
		return err
	}
	return decodeJSONObject(raw, dst)
}

// requireJSONContentType returns an error unless the content type is JSON. This stops forged requests from other
// websites: a browser sends JSON to another origin only if that origin allows it.
func requireJSONContentType(contentType string) error {
	mediaType, _, err := mime.ParseMediaType(contentType)
	if err == nil && mediaType == "application/json" {
		return nil
	}
	return &httpError{
		status: http.StatusUnsupportedMediaType,
		err: model.Errorf(model.CodeInvalid, "content type %q is not supported", contentType).
			WithHint("send JSON with the header Content-Type: application/json"),
	}
}

const maxBodyProblems = 100

// decodeJSONObject decodes raw into the struct *dst. It decodes each key separately, so that the error can list the
// unknown keys and invalid values.
func decodeJSONObject(raw []byte, dst any) error {
	var object map[string]json.RawMessage
	if err := json.Unmarshal(raw, &object); err != nil {
		return malformedJSONError(raw, err)
	}

	bodyErr := model.Errorf(model.CodeInvalid, "the body has invalid fields")
	fields := fieldsByJSONKey(dst)
	for _, key := range slices.Sorted(maps.Keys(object)) {
		if len(bodyErr.Problems) == maxBodyProblems {
			break
		}
		field, known := fields[key]
		if !known {
			bodyErr.Problems = append(bodyErr.Problems, model.Diagnostic{
				Path:    "/" + escapeJSONPointer(key),
				Message: "unknown key",
				Hint:    "allowed: " + strings.Join(slices.Sorted(maps.Keys(fields)), ", "),
			})
			continue
		}
		if err := json.Unmarshal(object[key], field); err != nil {
			bodyErr.Problems = append(bodyErr.Problems, model.Diagnostic{
				Path: "/" + escapeJSONPointer(key), Message: describeJSONTypeError(err),
			})
		}
		// Treat null as an empty list, so that it differs from an omitted key.
		if list, ok := field.(*[]string); ok && *list == nil {
			*list = []string{}
		}
	}

	if len(bodyErr.Problems) > 0 {
		return bodyErr
	}
	return nil
}

// fieldsByJSONKey returns pointers to the fields of the struct *dst, indexed by JSON key.
func fieldsByJSONKey(dst any) map[string]any {
	fields := map[string]any{}
	if dst == nil {
		return fields
	}
	body := reflect.ValueOf(dst).Elem()
	for _, f := range reflect.VisibleFields(body.Type()) {
		if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" {
			fields[key] = body.FieldByIndex(f.Index).Addr().Interface()
		}
	}
	return fields
}

// malformedJSONError returns the error for a body that is not a JSON object. For a syntax error, it includes the line
// and column.
func malformedJSONError(raw []byte, err error) error {
	syntaxErr, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return model.Errorf(model.CodeInvalid, "the body is not a JSON object")
	}

	offset := max(syntaxErr.Offset, 0)
	before := raw[:min(offset, int64(len(raw)))]
	line := 1 + bytes.Count(before, []byte("\n"))
	lineStart := bytes.LastIndexByte(before, '\n') + 1
	col := max(len(before)-lineStart, 1)

	e := model.Errorf(model.CodeInvalid, "the body is not valid JSON: %w", err)
	e.Problems = []model.Diagnostic{{Line: line, Col: col, Message: err.Error()}}
	return e
}

// describeJSONTypeError describes a JSON decoding error without naming Go types.
func describeJSONTypeError(err error) string {
	typeErr, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err.Error()
	}
	descriptions := map[string]string{"string": "a string", "bool": "true or false", "slice": "a list of strings"}
	want := cmp.Or(descriptions[typeErr.Type.Kind().String()], "a number")
	return fmt.Sprintf("expected %s, got %s", want, typeErr.Value)
}

// escapeJSONPointer escapes a key for use in a JSON pointer.
func escapeJSONPointer(key string) string {
	return strings.NewReplacer("~", "~0", "/", "~1").Replace(key)
}

// checkTextField validates text from the request field named key. The text must be UTF-8, be at most limit bytes long,
// and contain no control characters except line feeds and tabs.
func checkTextField(key, text string, limit int) error {
	switch {
	case len(text) > limit:
		return invalidFieldError(key, fmt.Sprintf("has %d bytes", len(text)), fmt.Sprintf("at most %d", limit))
	case !utf8.ValidString(text):
		return invalidFieldError(key, "is not UTF-8", "")
	case strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }):
		return invalidFieldError(key, "has a control character", "only line feeds and tabs are allowed")
	}
	return nil
}

// checkMachineNames validates a list of machine names and returns it without duplicates.
func checkMachineNames(names []string) ([]string, error) {
	if len(names) > maxMachines {
		return nil, invalidFieldError("machines", fmt.Sprintf("has %d names", len(names)),
			fmt.Sprintf("at most %d", maxMachines))
	}

	seen := map[string]bool{}
	unique := names[:0:0] // empty, and nil only if names is nil
	for i, name := range names {
		key := fmt.Sprintf("machines/%d", i)
		if name == "" {
			return nil, invalidFieldError(key, "is empty", "give a machine name")
		}
		if err := checkTextField(key, name, maxNameLen); err != nil {
			return nil, err
		}
		if !seen[name] {
			unique = append(unique, name)
		}
		seen[name] = true
	}
	return unique, nil
}

// checkMachineSelection validates the list of machines in a request body. An omitted list means all machines, but an
// empty list is an error. Otherwise a client that filters its list down to nothing would select the whole fleet by
// accident.
func checkMachineSelection(names []string) ([]string, error) {
	if names != nil && len(names) == 0 {
		return nil, invalidFieldError("machines", "is empty", "leave it out to mean all")
	}
	return checkMachineNames(names)
}

// invalidFieldError returns the error for an invalid field of the request body. key is the path to the field, such as
// "note" or "machines/3". The hint may be empty.
func invalidFieldError(key, message, hint string) error {
	e := model.Errorf(model.CodeInvalid, "%s %s", strings.ReplaceAll(key, "/", " "), message).
		WithHint("%s", hint)
	e.Problems = []model.Diagnostic{{Path: "/" + key, Message: message, Hint: hint}}
	return e
}

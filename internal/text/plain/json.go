package plain

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
)

// JSON is like json.Marshal, but doesn't escape the characters <, > and &.
func JSON(v any) ([]byte, error) {
	return jsonv2.Marshal(v, json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))
}

// JSONLine is like JSON, but adds a line feed.
func JSONLine(v any) ([]byte, error) {
	text, err := JSON(v)
	return append(text, '\n'), err
}

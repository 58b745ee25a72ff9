package config

import (
	"fmt"
	"math/big"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// The YAML library parses a file into a tree of nodes. This file converts the nodes to yamlValues. It follows YAML 1.1,
// like the PyYAML library that the Python Saltpeter used, and keeps each value's position for error messages.
//
// An anchor (&x) names a value, an alias (*x) repeats that value, and a merge (<<: *x) copies its keys into a mapping.
// These let a small file expand enormously, so the decoder tracks the expanded size. In all functions, path is the
// location of a value for messages, such as "backup.env.HOME", and depth is its nesting level.

const (
	// maxAliasedBytes limits how much a file may grow when its YAML aliases are expanded. Without a limit, a few lines
	// could expand to terabytes.
	maxAliasedBytes = maxFileSize
	// maxMergedKeys limits the total number of keys that YAML merges (<<) may copy in one file.
	maxMergedKeys = 1_000_000
	// maxDepth limits how deeply lists and mappings may be nested.
	maxDepth = 100
)

// yamlDecoder converts the parsed YAML nodes of one file to yamlValues, and reports invalid nodes.
type yamlDecoder struct {
	src        *sourceFile
	rep        *diagnosticReport
	cache      map[*yaml.Node]yamlValueWithSize // an anchor is decoded once, however many aliases refer to it
	inProgress map[*yaml.Node]bool              // the nodes being decoded, to detect an anchor that contains itself
	mergedKeys int                              // the number of keys that merges have copied so far
}

func newYAMLDecoder(src *sourceFile, rep *diagnosticReport) *yamlDecoder {
	return &yamlDecoder{
		src:        src,
		rep:        rep,
		cache:      make(map[*yaml.Node]yamlValueWithSize),
		inProgress: make(map[*yaml.Node]bool),
	}
}

// yamlValueWithSize is a decoded YAML value with its size.
type yamlValueWithSize struct {
	val         *yamlValue
	size        int // bytes in all keys and values, with aliases expanded; every value counts at least 1
	aliasedSize int // the part of size that comes from aliases
}

// addChildSizes adds the sizes of a list item or mapping value to those of its parent, v. The sums are capped at
// maxAliasedBytes+1 to avoid an overflow.
func (v *yamlValueWithSize) addChildSizes(child yamlValueWithSize) {
	v.size = min(v.size+child.size, maxAliasedBytes+1)
	v.aliasedSize = min(v.aliasedSize+child.aliasedSize, maxAliasedBytes+1)
}

// decodeDocument decodes the root node of a file. The result is never nil.
func (d *yamlDecoder) decodeDocument(root *yaml.Node) *yamlValue {
	const path, depth = "", 0
	return d.decode(root, path, depth).val
}

// decode converts a YAML node to a value, which is never nil. If the node is invalid, it reports an error and returns a
// YAML null.
func (d *yamlDecoder) decode(n *yaml.Node, path string, depth int) yamlValueWithSize {
	if n.Kind == yaml.AliasNode && n.Alias != nil {
		if d.inProgress[n.Alias] {
			return d.rejectNode(n, path, "write the value out", "the anchor %s contains itself", n.Value)
		}
		out := d.decode(n.Alias, path, depth)
		out.aliasedSize = out.size
		out.val.isAliased = true
		return out
	}

	if cached, ok := d.cache[n]; ok {
		return cached
	}
	if depth > maxDepth {
		return d.rejectNode(n, path, "", "nested more than %d levels deep", maxDepth)
	}

	d.inProgress[n] = true
	out := d.decodeByKind(n, path, depth)
	delete(d.inProgress, n)
	if out.aliasedSize > maxAliasedBytes {
		out = d.rejectNode(n, path, "use fewer anchors", "expanding its aliases adds more than %s",
			units.FormatSize(maxAliasedBytes))
	}
	if n.Anchor != "" {
		d.cache[n] = out
	}
	n.Content = nil // frees the parser's tree, which is many times the size of the file
	return out
}

func (d *yamlDecoder) decodeByKind(n *yaml.Node, path string, depth int) yamlValueWithSize {
	v := d.newValue(n)
	switch n.Kind {
	case yaml.ScalarNode:
		d.decodeScalar(n, v, path)
		return yamlValueWithSize{val: v, size: 1 + len(n.Value)}
	case yaml.SequenceNode:
		d.checkYAMLTag(n, path, "!!seq")
		return d.decodeList(n, v, path, depth)
	case yaml.MappingNode:
		d.checkYAMLTag(n, path, "!!map")
		return d.decodeMapping(n, v, path, depth)
	default:
		return yamlValueWithSize{val: v, size: 1}
	}
}

// newValue returns a null value at the position of n.
func (d *yamlDecoder) newValue(n *yaml.Node) *yamlValue {
	return &yamlValue{src: d.src, line: n.Line, charCol: n.Column}
}

// rejectNode reports an error at the YAML node n. It returns a null value, which the caller may use in place of the
// node's value.
func (d *yamlDecoder) rejectNode(n *yaml.Node, path, hint, format string, args ...any) yamlValueWithSize {
	v := d.newValue(n)
	d.rep.errorf(v.pos(), path, hint, format, args...)
	return yamlValueWithSize{val: v, size: 1}
}

// checkYAMLTag reports an error if n has a tag other than want.
func (d *yamlDecoder) checkYAMLTag(n *yaml.Node, path, want string) {
	if n.Tag != want && n.Tag != "" {
		d.rejectNode(n, path, "leave the tag out", "the tag %s is not supported", n.Tag)
	}
}

// decodeScalar decodes the scalar n into v. It honors the tags for YAML's basic types, such as !!str and !!int, and
// reports an error for any other tag.
func (d *yamlDecoder) decodeScalar(n *yaml.Node, v *yamlValue, path string) {
	const quotedStyles = yaml.DoubleQuotedStyle | yaml.SingleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	v.text = n.Value
	v.quoted = n.Style&quotedStyles != 0

	hasTag := n.Style&yaml.TaggedStyle != 0
	switch {
	case !hasTag && v.quoted:
		v.kind = kindString
	case !hasTag:
		v.yamlScalar = resolveScalar(n.Value)
	case n.Tag == "!!str":
		v.kind, v.quoted = kindString, true
	case n.Tag == "!!int" || n.Tag == "!!float" || n.Tag == "!!bool" || n.Tag == "!!null" || n.Tag == "!!timestamp":
		v.yamlScalar = resolveScalar(n.Value)
		if v.kind == kindString {
			d.rejectNode(n, path, "leave the tag out, or write such a value", "%q is not a value for the tag %s",
				n.Value, n.Tag)
		}
		if n.Tag == "!!float" && v.kind == kindInt {
			v.kind = kindFloat
			v.floatVal, _ = new(big.Float).SetInt(v.intVal).Float64()
		}
	case strings.Contains(path, ".env."):
		// The value of an environment variable may be a secret, so don't show it.
		d.rep.errorf(v.pos().redacted(), path, "quote the value",
			"a value that begins with ! has a YAML tag, and this tag is unknown")
		v.kind = kindString
	default:
		d.rejectNode(n, path, "leave the tag out", "the tag %s is not supported", n.Tag)
		v.kind = kindString
	}
}

func (d *yamlDecoder) decodeList(n *yaml.Node, v *yamlValue, path string, depth int) yamlValueWithSize {
	v.kind = kindList
	out := yamlValueWithSize{val: v, size: 1}
	for i, child := range n.Content {
		item := d.decode(child, fmt.Sprintf("%s[%d]", path, i), depth+1)
		v.list = append(v.list, item.val)
		out.addChildSizes(item)
	}
	return out
}

// decodeMapping decodes the mapping n into v.
func (d *yamlDecoder) decodeMapping(n *yaml.Node, v *yamlValue, path string, depth int) yamlValueWithSize {
	v.kind = kindMap
	out := yamlValueWithSize{val: v, size: 1}
	builder := yamlMapBuilder{mapping: v, index: make(map[string]int, len(n.Content)/2)}

	// As in PyYAML, the keys merged with << come first. n.Content alternates between keys and values.
	for i := 0; i+1 < len(n.Content); i += 2 {
		keyNode, valueNode := n.Content[i], n.Content[i+1]
		if keyNode.Tag == "!!merge" {
			v.repeatsKey = v.repeatsKey || len(v.fields) > 0
			merged := d.applyMergeKey(&builder, valueNode, path, depth)
			out.addChildSizes(merged)
		}
	}

	// The mapping's own keys override the merged ones.
	ownFields := make(map[string]yamlField)
	for i := 0; i+1 < len(n.Content); i += 2 {
		keyNode, valueNode := n.Content[i], n.Content[i+1]
		if keyNode.Tag == "!!merge" {
			continue
		}

		key := d.decodeKey(keyNode, path)
		name := key.keyName()
		first, isRepeat := ownFields[name]
		if isRepeat {
			v.repeatsKey = true
			d.reportDuplicateKey(first.key, key, path)
		}

		child := d.decode(valueNode, joinPath(path, name), depth+1)
		child.size += len(name)
		out.addChildSizes(child)
		field := yamlField{name: name, key: key, val: child.val, firstVal: first.val}
		builder.set(field)
		if !isRepeat {
			ownFields[name] = field
		}
	}
	return out
}

// reportDuplicateKey reports a key that appears twice in the mapping at path.
func (d *yamlDecoder) reportDuplicateKey(first, duplicate *yamlValue, path string) {
	// Usually this is a warning, and the last value applies, as in PyYAML. It is an error at the top level, where a job
	// would be lost, and in saltpeter_config and saltpeter_maintenance.
	reportf := d.rep.warnIgnoredf
	detail := "the last one applies, as in the Python program"
	if path == "" || strings.HasPrefix(path, configKey) || strings.HasPrefix(path, maintenanceKey) {
		reportf = d.rep.errorf
		detail = "the Python program took the last"
	}

	name := duplicate.keyName()
	firstPos := first.pos()
	hint := "keep one of them"
	if name == "schedule" && path != "" {
		hint += ", or put both in a list"
	}
	reportf(duplicate.pos(), joinPath(path, name), hint,
		"the key %s is written twice, first in line %d column %d (%s)", name, firstPos.line, firstPos.col, detail)
}

// decodeKey decodes a mapping key. It reports an error if the key is not a scalar.
func (d *yamlDecoder) decodeKey(n *yaml.Node, path string) *yamlValue {
	original := n
	for n.Kind == yaml.AliasNode && n.Alias != nil {
		n = n.Alias
	}
	v := d.newValue(original)
	if n.Kind != yaml.ScalarNode {
		d.rejectNode(original, path, "write a string", "a key is a list or a mapping")
		v.kind = kindString
		v.text = fmt.Sprintf("?%d:%d", original.Line, original.Column) // a placeholder name that is unique
		return v
	}
	d.decodeScalar(n, v, path)
	return v
}

// yamlMapBuilder adds fields to a mapping. A later field replaces an earlier one with the same name.
type yamlMapBuilder struct {
	mapping *yamlValue
	index   map[string]int // the position of each key in mapping.fields
}

func (b *yamlMapBuilder) set(f yamlField) {
	if i, ok := b.index[f.name]; ok {
		b.mapping.fields[i] = f
		return
	}
	b.index[f.name] = len(b.mapping.fields)
	b.mapping.fields = append(b.mapping.fields, f)
}

// applyMergeKey handles a YAML merge key, as in `<<: *x` or `<<: [*x, *y]`. It decodes n, the value after the colon,
// and copies the keys of the referenced mappings into builder. It returns the decoded value, so that the caller can
// count its size.
func (d *yamlDecoder) applyMergeKey(builder *yamlMapBuilder, n *yaml.Node, path string, depth int) yamlValueWithSize {
	decoded := d.decode(n, path, depth+1)
	sources := []*yamlValue{decoded.val}
	if decoded.val.kind == kindList {
		sources = decoded.val.list
	}

	// Earlier mappings in the list take precedence, so copy them last.
	for _, source := range slices.Backward(sources) {
		if source.kind != kindMap {
			d.rejectNode(n, path, "write <<: *anchor of a mapping",
				"<< takes a mapping or a list of mappings, not %s", source.kind)
			continue
		}
		d.mergedKeys += len(source.fields)
		if d.mergedKeys > maxMergedKeys {
			d.rejectNode(n, path, "merge smaller mappings", "merges copy more than %d keys in this file", maxMergedKeys)
			return yamlValueWithSize{} // adds nothing to the size
		}

		source.isMergeSource = true
		for _, f := range source.fields {
			builder.set(f)
		}
	}
	return decoded
}

// joinPath appends a key to a dotted path.
func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

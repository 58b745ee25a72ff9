package term

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	extast "github.com/yuin/goldmark/v2/extension/ast"
	"github.com/yuin/goldmark/v2/parser"
)

const (
	// maxUnbrokenCodeBytes keeps short inline code, such as a cron expression, on one line. Only code longer than this
	// may be wrapped.
	maxUnbrokenCodeBytes = 30
	// unbreakableSpace temporarily replaces the spaces at which a line must not be wrapped. The usual no-break space,
	// U+00A0, would not work, because WrapText treats it as white space.
	unbreakableSpace = "\u2423"
)

// markdownRenderer converts one Markdown page to text for a terminal.
type markdownRenderer struct {
	source     []byte
	color      bool
	formatLink func(label, destination string) string
}

// RenderMarkdown converts a Markdown page to text for a terminal, wrapped to width columns. Lines of
// code and very long words are not broken, so that users can copy them.
func RenderMarkdown(page string, width int, color bool, formatLink func(label, destination string) string) string {
	r := &markdownRenderer{source: []byte(page), color: color, formatLink: formatLink}
	document := parser.New(parser.WithExtensions(extension.NewTableParser())).Parse(r.source)
	rendered := r.renderChildren(document, "\n", width)
	return strings.ReplaceAll(rendered, unbreakableSpace, " ")
}

// renderChildren renders the blocks in parent, such as paragraphs and lists, with separator between them.
func (r *markdownRenderer) renderChildren(parent ast.Node, separator string, width int) string {
	var blocks []string
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		blocks = append(blocks, r.renderBlock(node, width))
	}
	return JoinNonEmpty(separator, blocks...)
}

// renderBlock renders one block as complete lines, each with a line break at its end.
func (r *markdownRenderer) renderBlock(node ast.Node, width int) string {
	const indent = "  "
	switch node := node.(type) {
	case *ast.Heading:
		return r.renderHeading(node, width)
	case *ast.CodeBlock:
		code := moveCommentsAboveCode(node.Value.Str(r.source), width-len(indent))
		return indentLines(code, indent, indent)
	case *ast.List:
		return r.renderList(node, width)
	case *ast.Blockquote:
		quote := r.renderChildren(node, "\n", width-len(indent))
		return indentLines(quote, indent, indent)
	case *extast.Table:
		return r.renderTable(node, width)
	default: // HTML blocks and rules have no inline children, and so render as nothing
		return WrapText(r.renderInlines(node), "", "", width)
	}
}

func (r *markdownRenderer) renderHeading(heading *ast.Heading, width int) string {
	title := r.renderInlines(heading)
	lines := WrapText(r.style(Bold, title), "", "", width)

	underline := "."
	switch heading.Level {
	case 1:
		underline = "="
	case 2:
		underline = "-"
	}
	titleWidth := min(text.StringWidthWithoutEscSequences(title), width)
	return lines + strings.Repeat(underline, titleWidth) + "\n"
}

func (r *markdownRenderer) renderList(list *ast.List, width int) string {
	separator := "\n"
	if list.IsTight {
		separator = ""
	}
	var items []string
	for item := list.FirstChild(); item != nil; item = item.NextSibling() {
		marker := "- "
		if list.IsOrdered() {
			marker = fmt.Sprintf("%d. ", list.Start+len(items))
		}
		body := r.renderChildren(item, separator, width-len(marker))
		items = append(items, indentLines(body, marker, strings.Repeat(" ", len(marker))))
	}
	return strings.Join(items, separator)
}

// indentLines puts firstPrefix before the first line, and prefix before every later line. Later lines that are empty
// stay empty.
func indentLines(lines, firstPrefix, prefix string) string {
	var b strings.Builder
	for line := range strings.Lines(lines) {
		if b.Len() == 0 {
			b.WriteString(firstPrefix)
		} else if line != "\n" {
			b.WriteString(prefix)
		}
		b.WriteString(line)
	}
	return b.String()
}

// trailingComment matches a line of code that ends in a # comment. It captures the indentation, the code and the
// comment.
var trailingComment = regexp.MustCompile(`^( *)(\S.*?) {2,}# (.*)\n$`)

// moveCommentsAboveCode makes a code block narrower by moving each trailing # comment to a line of its own, above the
// code. It changes nothing unless a line with such a comment is wider than width.
func moveCommentsAboveCode(code string, width int) string {
	var moved strings.Builder
	overflows := false
	for line := range strings.Lines(code) {
		match := trailingComment.FindStringSubmatch(line)
		if match == nil {
			moved.WriteString(line)
			continue
		}
		if text.StringWidth(strings.TrimSuffix(line, "\n")) > width {
			overflows = true
		}
		indent, statement, comment := match[1], match[2], match[3]
		prefix := indent + "# "
		moved.WriteString(WrapText(comment, prefix, prefix, width))
		moved.WriteString(indent + statement + "\n")
	}
	if !overflows {
		return code
	}
	return moved.String()
}

// renderInlines renders the text, links and code spans in parent as one unwrapped line.
func (r *markdownRenderer) renderInlines(parent ast.Node) string {
	var b strings.Builder
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		b.WriteString(r.renderInline(node))
	}
	return b.String()
}

func (r *markdownRenderer) renderInline(node ast.Node) string {
	switch node := node.(type) {
	case *ast.Text:
		return r.renderText(node)
	case *ast.CodeSpan:
		return r.renderCodeSpan(node)
	case *ast.Emphasis, *ast.Strong:
		return r.style(Bold, r.renderInlines(node))
	case *ast.Link:
		return r.formatLink(r.renderInlines(node), node.Destination.Value(r.source))
	case *ast.AutoLink:
		return node.Destination.Value(r.source)
	case *ast.Image:
		return "[Picture: " + cmp.Or(r.renderInlines(node), node.Destination.Value(r.source)) + "]"
	case *ast.RawHTML:
		html := node.Value.Str(r.source)
		if strings.HasPrefix(html, "<!--") {
			return ""
		}
		return html // a placeholder such as <name>
	default:
		return r.renderInlines(node)
	}
}

func (r *markdownRenderer) renderCodeSpan(node *ast.CodeSpan) string {
	code := node.Value.Value(r.source)
	if len(code) <= maxUnbrokenCodeBytes {
		code = strings.ReplaceAll(code, " ", unbreakableSpace)
	}
	if r.color {
		return r.style(Blue, code)
	}
	return "`" + code + "`"
}

func (r *markdownRenderer) renderText(node *ast.Text) string {
	if node.SoftLineBreak() || node.HardLineBreak() {
		return node.Value.Value(r.source) + " "
	}
	return node.Value.Value(r.source)
}

// style applies an ANSI code, such as bold, to each word of s separately, so that the text can be wrapped afterwards.
func (r *markdownRenderer) style(ansiCode, s string) string {
	if !r.color {
		return s
	}
	words := strings.Split(s, " ")
	for i, word := range words {
		words[i] = Colorize(ansiCode, word)
	}
	return strings.Join(words, " ")
}

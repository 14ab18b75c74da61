package imagelist

import (
	"encoding/csv"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

// mostTitleLines is how many lines may stand above the titles of a spreadsheet's columns.
const mostTitleLines = 30

var (
	registryTitle   = regexp.MustCompile(`(?i)^registry$`)
	repositoryTitle = regexp.MustCompile(`(?i)^repo(?:sitory)?(?:[ _]?name)?$`)
	nameTitle       = regexp.MustCompile(`(?i)^(?:image_?)?name$`)
	tagTitle        = regexp.MustCompile(`(?i)^(?:image[ _]?)?(?:tag|version)$`)
	digestTitle     = regexp.MustCompile(`(?i)^(?:image[ _]?)?digest$`)
)

// sheetRow is a row of a spreadsheet that was saved as text.
type sheetRow struct {
	line  int // where it begins, from 0
	cells []string
}

// cell returns the text in a column; "" if there is none.
func (r sheetRow) cell(column int) string {
	if column < 0 || column >= len(r.cells) {
		return ""
	}
	return strings.TrimSpace(r.cells[column])
}

// column returns the first column whose title matches; -1 if there is none.
func (r sheetRow) column(title *regexp.Regexp) int {
	return slices.IndexFunc(r.cells, func(cell string) bool { return title.MatchString(strings.Join(strings.Fields(cell), " ")) })
}

// sheetColumns says where the parts of an image's name are; -1: nowhere.
type sheetColumns struct{ registry, image, tag, digest int }

// columns reads a row of titles. "Repository" and "name" may mean something else, so they need a tag or a digest beside them.
func (r sheetRow) columns() sheetColumns {
	c := sheetColumns{r.column(registryTitle), r.column(title), r.column(tagTitle), r.column(digestTitle)}
	for _, other := range []*regexp.Regexp{repositoryTitle, nameTitle} {
		if c.image < 0 && (c.tag >= 0 || c.digest >= 0) {
			c.image = r.column(other)
		}
	}
	return c
}

// spreadsheet reads a file from a line on, if that has the titles of several columns.
func (l *List) spreadsheet(from int, lines []string) bool {
	for _, separator := range ",;\t|" {
		if !strings.ContainsRune(lines[from], separator) && !strings.Contains(lines[from], `"`) {
			continue
		}
		head := sheetRows(lines[from:min(len(lines), from+mostTitleLines)], separator)
		if len(head) == 0 || head[0].line > 0 || strings.TrimSpace(strings.Join(head[0].cells[1:], "")) == "" {
			continue
		}
		columns := head[0].columns()
		if columns.image < 0 {
			continue
		}
		for _, r := range sheetRows(lines[from:], separator)[1:] {
			l.sheetRow(from+r.line+1, r, columns)
		}
		return true
	}
	return false
}

// sheetRow adds the images of a row. A cell may have several, one on a line.
func (l *List) sheetRow(n int, r sheetRow, c sheetColumns) {
	all := strings.TrimSpace(strings.Join(r.cells, " "))
	switch {
	case strings.Trim(all, "-: ") == "" || strings.HasPrefix(all, "#"): // a line under the titles, or a comment
		return
	case c.image >= len(r.cells):
		l.reject(n, "%q has no column with an image", all)
	case r.cell(c.image) == "":
		l.pass(n, strings.Join(strings.Fields(all), " "), "it has no image")
	case r.cell(c.tag) == "<none>": // of docker images
		l.pass(n, r.cell(c.image)+":<none>", "it has no name")
		return
	}
	for name := range strings.Lines(r.cell(c.image)) {
		if !l.budget.spend(len(name)+len(r.cell(c.registry))+len(r.cell(c.digest)), 1+strings.Count(r.cell(c.tag), "\n")) ||
			!l.budget.spend(len(r.cell(c.tag)), 1) {
			return
		}
		name = inRegistry(r.cell(c.registry), unquoted(strings.TrimSpace(name)))
		switch {
		case len(name) > maxName:
			l.add(n, name) // rejects it once, and not for each tag
		case name == "" || strings.ContainsAny(path.Base(name), ":@"):
			l.line(n, name, false)
		case r.cell(c.tag) != "":
			for one := range strings.Lines(r.cell(c.tag)) {
				l.line(n, name+":"+unquoted(strings.TrimSpace(one)), false)
			}
		case r.cell(c.digest) != "":
			l.line(n, name+"@"+r.cell(c.digest), false)
		default:
			l.line(n, name, false)
		}
	}
}

// inRegistry puts the host from a registry column before a name that has none. The column may also hold words, such as "Docker Hub".
func inRegistry(registry, name string) string {
	if first, _, more := strings.Cut(name, "/"); name == "" || !cli.RegistryHost.MatchString(registry) || more && cli.RegistryHost.MatchString(first) {
		return name
	}
	return registry + "/" + name
}

// sheetRows returns the rows in some lines. A cell in quotes may have line breaks. If the quotes of a row do not fit, its first line is read
// alone, so that it takes no others along.
func sheetRows(lines []string, separator rune) (rows []sheetRow) {
	for n := 0; n < len(lines); n++ {
		end, quotes := n, strings.Count(lines[n], `"`)
		for quotes%2 == 1 && end+1 < min(len(lines), n+mostCellLines) {
			end++
			quotes += strings.Count(lines[end], `"`)
		}
		cells, err := sheetCells(strings.Join(lines[n:end+1], "\n"), separator, false)
		if err != nil {
			end = n
			cells, err = sheetCells(lines[n], separator, true)
		}
		if err == nil { // else the line is empty
			rows = append(rows, sheetRow{n, cells})
		}
		n = end
	}
	return rows
}

// mostCellLines is how many lines a row may have.
const mostCellLines = 200

// sheetCells returns the cells of a text that is one row.
func sheetCells(text string, separator rune, lazyQuotes bool) ([]string, error) {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.LazyQuotes, r.TrimLeadingSpace = separator, lazyQuotes, separator != '\t'
	return r.Read()
}

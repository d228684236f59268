package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"proconsul.test/interop/figures"
)

// The chart has no background. Each colour has a contrast of at least 3.5 to 1 with both a white and a nearly black page.
const (
	textColour   = "#737d89"
	oursColour   = "#1a7fe0"
	theirsColour = "#c9611f"
)

// Sizes in pixels.
const (
	labelWidth  = 160
	columnWidth = 240
	barWidthMax = 120
	barHeight   = 10
	rowHeight   = 34
)

// chart draws a block for each size, with a row for each phase and a column for each of three figures. Each pair of bars has its
// own linear scale, because the phases differ by orders of magnitude.
func chart(all []comparison) string {
	var body strings.Builder
	text := func(x, y int, attributes, content string) {
		fmt.Fprintf(&body, `<text x="%d" y="%d"%s>%s</text>`+"\n", x, y, attributes, content)
	}
	bar := func(x, y int, width float64, colour string) {
		fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%.1f" height="%d" rx="1" fill="%s"/>`+"\n", x, y, width, barHeight, colour)
	}
	const bold, width = ` font-weight="600"`, labelWidth + 3*columnWidth
	bar(labelWidth, 6, barHeight, oursColour)
	text(labelWidth+16, 15, "", "proconsul")
	bar(labelWidth+100, 6, barHeight, theirsColour)
	text(labelWidth+116, 15, "", "Consul")
	text(labelWidth+columnWidth, 15, "", "Shorter is better. Each pair of bars has its own scale.")
	y := 20
	for _, c := range all {
		y += 26
		text(0, y, bold+` font-size="14"`, grouped(c.Agents)+" agents")
		for i, title := range []string{"CPU of the servers, s", "memory of a server, MiB", "write to last watcher, p99, ms"} {
			text(labelWidth+i*columnWidth, y, bold, title)
		}
		fmt.Fprintf(&body, `<path d="M0 %dH%d" stroke="%s" opacity=".4"/>`+"\n", y+7, width, textColour)
		y += 16
		for _, p := range phases {
			if c.Proconsul.phase(p.name) == nil && c.Consul.phase(p.name) == nil {
				continue
			}
			text(0, y+15, "", p.title)
			columns, units := []figure{cpuFigure, memoryFigure, p99Figure}, []string{"", "", ""}
			if slices.Contains(servedFigure.only, p.name) {
				columns[2], units[2] = servedFigure, " s *"
			}
			for i, f := range columns {
				x, ours, theirs := labelWidth+i*columnWidth, f.of(c.Proconsul.phase(p.name)), f.of(c.Consul.phase(p.name))
				for row, one := range []cell{ours, theirs} {
					if math.IsNaN(one.value) {
						continue
					}
					length, top := float64(barWidthMax), y+row*(barHeight+3)
					if longest := max(ours.value, theirs.value); longest > 0 {
						length = max(barWidthMax*one.value/longest, 1)
					}
					label := strings.Replace(one.String(), figures.Number(one.value), figures.Number(one.value)+units[i], 1)
					if part := ratio(ours, theirs); row == 0 && part != "–" {
						label += fmt.Sprintf(`<tspan dx="8" fill="%s"%s>%s</tspan>`, oursColour, bold, part)
					}
					bar(x, top, length, []string{oursColour, theirsColour}[row])
					text(x+int(length)+5, top+9, ` font-size="11"`, label)
				}
			}
			y += rowHeight
		}
	}
	text(0, y+14, ` font-size="11"`, "* Seconds until every agent is served again. † The load or a busy machine limited the time. ≥ The phase did not finish.")
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" viewBox="0 0 %[1]d %[2]d" role="img" `+
		`font-family="system-ui, Helvetica, Arial, sans-serif" font-size="12" fill="%[3]s">`+"\n"+
		"<title>The phases of the datacenter benchmark, for proconsul and Consul</title>\n%[4]s</svg>\n", width, y+22, textColour, body.String())
}

// Package figures prints the markdown tables of the benchmarks: proconsul, the program that it is compared with, and their ratio.
package figures

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Head prints the head of a table. Its first column is named by the subject; `other` names the program beside proconsul.
func Head(subject, other string) {
	fmt.Printf("| %s | proconsul | %s | ratio |\n|---|--:|--:|--:|\n", subject, other)
}

// Row prints proconsul's figure and, if there is one, the other program's.
func Row(name string, figures []float64) {
	cells := []string{name, "–", "–", "–"}
	for i, figure := range figures {
		cells[1+i] = Number(figure)
	}
	if len(figures) == 2 {
		cells[3] = Ratio(figures[0], figures[1])
	}
	fmt.Printf("| %s |\n", strings.Join(cells, " | "))
}

// RowUnlessZero prints a row only if proconsul's figure could be measured.
func RowUnlessZero(name string, figures []float64) {
	if figures[0] != 0 {
		Row(name, figures)
	}
}

// Median returns the middle figure, or the mean of the two middle figures.
func Median(figures []float64) float64 {
	sorted := slices.Sorted(slices.Values(figures))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// Each returns one figure for each item.
func Each[T any](items []T, figure func(T) float64) (figures []float64) {
	for _, item := range items {
		figures = append(figures, figure(item))
	}
	return figures
}

// Number formats a figure with three significant digits, or as a whole number with commas from 100 upwards.
func Number(figure float64) string {
	switch size := math.Abs(figure); {
	case size == 0:
		return "0"
	case size < 1:
		return fmt.Sprintf("%.3f", figure)
	case size < 10:
		return fmt.Sprintf("%.2f", figure)
	case size < 100:
		return fmt.Sprintf("%.1f", figure)
	}
	text := strconv.FormatFloat(figure, 'f', 0, 64)
	for at := len(text) - 3; at > 0 && text[at-1] != '-'; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// Ratio formats ours/other as "1/8.0" where ours is smaller, and otherwise as "2.6x".
func Ratio(ours, other float64) string {
	if ours <= 0 || other <= 0 {
		return "–"
	}
	factor, decimals := max(ours, other)/min(ours, other), 1
	if factor >= 9.95 {
		decimals = 0
	} else if factor < 1.95 {
		decimals = 2
	}
	if ours < other {
		return fmt.Sprintf("1/%.*f", decimals, factor)
	}
	return fmt.Sprintf("%.*fx", decimals, factor)
}

package metrics

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

const (
	scrapesAtOnce = 4
	scrapeTimeout = 10 * time.Second
)

// Handler serves the metrics in the format that the scraper asks for: Prometheus text, OpenMetrics, or protocol
// buffers, the only format with native histograms. It compresses with gzip if the scraper accepts that. It responds
// with 503 if too many scrapes run at once or a scrape takes too long.
func (m *Metrics) Handler(logger *slog.Logger) http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(logger.Handler(), slog.LevelError),
		ErrorHandling:       promhttp.ContinueOnError, // An unhealthy node still reports the metrics that it can.
		OfferedCompressions: []promhttp.Compression{promhttp.Identity, promhttp.Gzip},
		MaxRequestsInFlight: scrapesAtOnce,
		Timeout:             scrapeTimeout,
		EnableOpenMetrics:   true,
	})
}

// Gather returns the metrics that a scrape would get.
func (m *Metrics) Gather() []*dto.MetricFamily {
	families, _ := m.registry.Gather() // An unhealthy node still reports the metrics that it can.
	return families
}

package imagecache

import "github.com/ciaocloud/ciao/cluster/internal/metrics"

// Metrics reports how many images the node keeps. It reports nothing where they cannot be read.
func (c *Cache) Metrics(r metrics.Report) {
	c.mu.Lock()
	all, total, err := c.contents()
	c.mu.Unlock()
	if err != nil {
		return
	}
	r.Gauge("ciao_launcher_cached_images", "Uploaded images that the node keeps.")(float64(len(all)))
	r.Gauge("ciao_launcher_cached_image_bytes", "Disk space that they use.")(float64(total))
}

"""A FastAPI shop with durable background jobs and a cron task on one leader. See README.md."""

# Each replica caches in its own memory, and announces its writes in Redis.
storage:
  agfs:
    cache:
      coordination:
        redis: {endpoints: ["redis://redis:6379"]}
python:
  content_revalidate_ms: 60000  # no other program may write the bucket

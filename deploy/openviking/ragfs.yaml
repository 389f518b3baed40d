# Each replica caches in its own memory, and announces its writes in Redis.
storage:
  agfs:
    cache:
      coordination:
        redis: {endpoints: ["redis://redis:6379"]}

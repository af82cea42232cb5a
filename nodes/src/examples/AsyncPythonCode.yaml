# Converts several readings concurrently.
format: "2.0"
nodes:
  convert:
    type: AsyncPythonCode
    config:
      variables: { readings: [20, 25] }
      code: |
        import asyncio

        async def fahrenheit(celsius):
            await asyncio.sleep(0.01)
            return celsius * 9 / 5 + 32

        result = await asyncio.gather(*map(fahrenheit, readings))

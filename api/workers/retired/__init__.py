"""Released names that the product no longer uses: API workers once encoded the commands of new orders themselves."""

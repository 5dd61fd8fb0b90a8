FROM python
COPY app.py /srv/
RUN test -s /srv/app.py
CMD ["python3", "/srv/app.py"]
